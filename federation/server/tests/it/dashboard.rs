//! The dashboard of real servers: access control, and its pages in a real browser.

mod access;
mod geo_failover;
mod pages;
mod paths;
mod traffic;
