//! The stored format. It has no version number, and is compatible with Consul's own clients.

pub(crate) mod keys;
pub(crate) mod kv;
pub(crate) mod offer;
pub(crate) mod queue;
pub(crate) mod record;
pub(crate) mod semaphore;
pub(crate) mod ttl;
