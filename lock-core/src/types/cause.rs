//! [`Cause`]: why an operation failed, in more detail than the error's kind.

use std::time::Duration;

/// A reason for an error on which some code depends.
///
/// A store classifies its server's reply once, where it creates the error. Messages are only for people, so rewording
/// one changes no behaviour, and neither does a lock name or path that it quotes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cause {
    /// A wait has reached its limit.
    NotFree {
        /// The name of the lock.
        name: String,
        /// The caller's wait limit.
        limit: Duration,
    },
    /// The first attempt of a release may have been applied, and its retry found the lock free.
    FreedUnverified,
    /// The outcome of a job's run could not be recorded.
    UnrecordedOutcome,
    /// The store's file, tables, bucket or realm do not exist.
    UnusedStore,
    /// The server admits no more connections.
    ServerFull,
    /// A connection pooler did not answer a new connection. It may keep the slot of that attempt.
    PoolerSilent,
    /// The server or its pooler answered at first, and then did not. The message has the remedy.
    SilentAfterLogin,
    /// The store does not recognise the server's error.
    UnknownAnswer,
    /// The server is a standby, or an operator has forbidden writes.
    ReadOnlyServer,
    /// The session or transaction is read-only.
    ReadOnlySession,
    /// The server is outside its cluster, or has no majority.
    OutsideCluster,
    /// The connection ended while a request was waiting for its reply.
    ConnectionLost,
    /// The server requires a login, and got none.
    LoginRequired,
    /// The server does not know the access token, perhaps because it is new.
    UnknownToken,
    /// The node to which a session would belong is not registered.
    MissingNode,
    /// The server does not accept this TTL.
    InvalidTtl {
        /// The shortest TTL that it accepts, if it has said so.
        shortest: Option<Duration>,
    },
}
