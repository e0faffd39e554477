//! The stored format: keys, records and semaphore documents.

pub(crate) mod hold;
pub(crate) mod keys;
pub(crate) mod kv;
pub(crate) mod record;
pub(crate) mod semaphore;
pub(crate) mod ttl;
