//! MariaDB and MySQL on private ports.

mod group;
mod programs;
mod server;

pub use self::group::MySqlGroup;
pub use self::server::MariaDb;
