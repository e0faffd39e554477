//! PostgreSQL on private ports.

mod data_folder;
mod initial_data;
mod operations;
mod pgbouncer;
mod pgpool;
mod pooled;
mod process_tree;
mod programs;
mod replicated;
mod server;

pub(crate) use self::data_folder::Template;
pub use self::pgbouncer::PgBouncer;
pub use self::pgpool::Pgpool;
pub use self::pooled::PooledPostgres;
pub(crate) use self::programs::{faketime_library, run, unprivileged};
pub use self::replicated::ReplicatedPostgres;
pub use self::server::PostgresServer;
