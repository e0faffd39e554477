//! The steps of the lock protocol. Each one checks and acts in a single transaction.

pub(crate) mod acquire;
pub(crate) mod convert;
pub(crate) mod leases;
pub(crate) mod publish;
pub(crate) mod queue;
pub(crate) mod realm;
pub(crate) mod release;
pub(crate) mod renew;
pub(crate) mod runs;
pub(crate) mod wait;
