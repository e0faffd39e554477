//! Consul servers.

mod acl;
mod datacenter;
mod program;
mod server;

pub use self::datacenter::Consul;
pub use self::server::ConsulServer;
