//! Dashboards, alerts and runbooks: they are valid, and a real lab has data for them.

mod alerts;
mod dashboards;
mod files;
mod health_views;
mod healthy_lab;
mod lost_servers;
mod night;
mod prometheus;
mod runbooks;
mod same_numbers;
