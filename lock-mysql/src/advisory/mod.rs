//! `GET_LOCK` locks beside the lease rows: the second mode, which excludes existing code that uses them.

mod store;

pub use self::store::AdvisoryStore;
