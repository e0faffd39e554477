//! The lock protocol, for a server that can only read a record and replace it if it is unchanged.
//!
//! The server expires nothing and keeps no queue, so the clients do both. Each operation is a *step*: a function that
//! edits a [`Draft`](draft::Draft), the local copy of a record. `transaction` reads the record, runs the steps, and
//! writes the draft on the version that it read. If another client wrote first, the steps run again.
//!
//! # Terms
//!
//! A name has two main records. **Exclusion depends only on the holders' record**, so a lost write of the queue or an
//! outdated view of it can change who goes first, but cannot admit a second holder.
//!
//! | term | meaning |
//! |---|---|
//! | **holders' record** | has an *entry* for each lease or blocked name, and the *counter*, which is the last token |
//! | **queue record** | has a *ticket* for each waiter, sorted by its time of arrival, `since` |
//! | **claim** | one caller's attempt to acquire: a *waiter* repeats its request until it is granted, a *try* does not |
//! | **limit** | the most holders that a claim tolerates, itself included: 1 for a lock, the size of a semaphore |
//! | **term** | a stored timer; it has *ended* once a client has seen it unrenewed for its length, or the server's clock has passed its end by the allowed skew (`expiry`) |
//! | **beat** | a term's random ID, which each renewal replaces |
//! | **priority** | a writer that keeps losing races asks the others, in a further record, to pause (`priority`) |
//! | **yield** | a waiter leaves a congested record alone, and returns with its next request |
//!
//! Waiters send no heartbeats, because those writes would all race for one record. A waiter has to show that it is
//! alive only when it holds somebody up, or in the *roll call* of all tickets after another waiter has not answered.
//!
//! | a ticket | when |
//! |---|---|
//! | is the **front** | it is the first that has not ended |
//! | has its **turn** | it fits beside the holders and the tickets before it |
//! | is **called** | another claim has started a term on it; its waiter *answers* by removing that term |
//! | has **lapsed** | that term has ended without an answer, so everybody ignores the ticket |
//! | is **spent** | the holders' record lists it as finished, so that a grant need not write the queue record too |
//! | was **passed** | it is the front, but a process that did not see it was granted the lock |
//!
//! # Example
//!
//! A holds a lock with token 7. The server is near, so round trips take no time here.
//!
//! 1. At 0 s, B is refused (`acquire`), and writes a ticket (`refusal`, `tickets`). It dies at 1 s.
//! 2. At 2 s, C queues behind B. It does not call B's ticket, because A keeps C out anyway.
//! 3. At 10 s, A removes its entry (`release`). C notices (`wait`), and requests again. It is refused although the lock
//!    is free, because it is B's turn.
//! 4. At 10.5 s, that is too long for an ordinary handover. C calls B's ticket, which gives B 2 s to answer.
//! 5. At 12.5 s, B's ticket has lapsed (`queue`), and C is granted. One write of the holders' record adds C's entry
//!    with a token above 7, and lists both tickets as spent. They stay in the queue record until its next write.
//!
//! Suppose that B was only paused, and resumes just as C writes. Both may then believe that it is their turn. But both
//! write the holders' record on the same version, so only one succeeds. If that is C, B reads again and is refused. It
//! writes a new ticket with its old `since`, and so stays ahead of later waiters.

pub(crate) mod acquire;
mod backoff;
pub(crate) mod claim;
pub(crate) mod convert;
mod departure;
pub(crate) mod draft;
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
mod slots;
mod snapshot;
pub(crate) mod tickets;
mod transaction;
pub(crate) mod wait;
