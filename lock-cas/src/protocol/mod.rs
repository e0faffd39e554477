//! The steps of the lock protocol. Each is a function of a [`Draft`](draft::Draft), which `transaction` commits.

pub(crate) mod acquire;
mod backoff;
pub(crate) mod claim;
pub(crate) mod convert;
mod departure;
pub(crate) mod draft;
mod embedded;
pub(crate) mod expiry;
mod link;
mod memory;
mod priority;
mod priority_channel;
mod progress;
pub(crate) mod publish;
pub(crate) mod queue;
pub(crate) mod realm;
pub(crate) mod records;
mod refusal;
pub(crate) mod release;
pub(crate) mod renew;
pub(crate) mod runs;
pub(crate) mod slot;
mod snapshot;
pub(crate) mod tickets;
mod transaction;
pub(crate) mod wait;
