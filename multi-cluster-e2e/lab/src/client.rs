//! Clients that behave like a pod of a cluster: they resolve names with the cluster's DNS server
//! and connect to the result.

pub mod caller;
pub mod connection;
pub mod dns;
pub mod http;
pub mod journal;
pub mod load;
pub mod mtls;
pub mod proxy;
