//! Sends concurrent requests and releases of one slot in a single call.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use lock_core::kit::{BatchExecutor, Batcher, PendingOp, Submission, locked};
use lock_core::{Claim, ErrorKind, Result};
use redis::Cmd;

use super::claim::tombstone_id;
use super::queue::Queue;
use super::tokens::{Counter, TokenReply, Tokens};
use crate::client::Client;
use crate::client::connection::Reply;
use crate::layout::keys::Keys;
use crate::layout::queue::ask_number;
use crate::layout::record::{holder_prefix, info_suffix, millis, owner, tombstone_ttl_ms, with_since};
use crate::layout::reply::status;
use crate::layout::script::{self, Call};

/// With this many calls of a slot in flight, operations are batched. It keeps both the server and this process busy,
/// and on a slow network an operation waits for only part of a round trip.
const TARGET_IN_FLIGHT: usize = 4;
/// The most calls in flight per slot, so that one process cannot queue ahead of all others at a slow server.
const MAX_IN_FLIGHT: usize = 8;
/// The most operations in one call, during which the server is blocked.
const MAX_BATCH: usize = 128;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Op {
    Request,
    /// A release that leaves a tombstone, since a request of the same holder may arrive late.
    Withdraw,
    Release,
}

/// One runtime's client, and a batcher for each slot that it has used.
pub(super) struct Batchers {
    pub(super) client: Arc<Client>,
    keys: Keys,
    tokens: Arc<Tokens>,
    queue: Arc<Queue>,
    by_slot: Mutex<BTreeMap<u16, Arc<SlotBatcher>>>,
}

pub(super) struct SlotBatcher {
    slot: u16,
    client: Arc<Client>,
    keys: Keys,
    tokens: Arc<Tokens>,
    queue: Arc<Queue>,
    /// The reply is `None` if nothing was done, and the caller has to send its operation alone.
    batcher: Batcher<(Op, Claim), Option<TokenReply>>,
}

type Pending = PendingOp<(Op, Claim), Option<TokenReply>>;

impl Batchers {
    pub(super) fn new(client: Client, keys: Keys, tokens: Arc<Tokens>, queue: Arc<Queue>) -> Batchers {
        Batchers { client: Arc::new(client), keys, tokens, queue, by_slot: Mutex::default() }
    }

    /// Lets the caller send an operation alone, or sends it with others.
    pub(super) async fn submit(&self, slot: u16, op: Op, claim: &Claim) -> Result<Submission<SlotBatcher>> {
        let new = || {
            let batcher = Batcher::new("redis", MAX_BATCH).with_in_flight(TARGET_IN_FLIGHT, MAX_IN_FLIGHT);
            let client = self.client.clone();
            let keys = self.keys.clone();
            let tokens = self.tokens.clone();
            Arc::new(SlotBatcher { slot, client, keys, tokens, queue: self.queue.clone(), batcher })
        };
        let batcher = locked(&self.by_slot).entry(slot).or_insert_with(new).clone();
        Batcher::submit(&batcher, || (op, claim.clone())).await
    }
}

impl BatchExecutor for SlotBatcher {
    type Op = (Op, Claim);
    type Reply = Option<TokenReply>;

    fn batcher(&self) -> &Batcher<Self::Op, Self::Reply> {
        &self.batcher
    }

    async fn execute(self: Arc<Self>, mut batch: Vec<Pending>) {
        batch.sort_by_key(|pending| pending.op.0);
        match self.send(&batch).await {
            Ok(replies) => {
                for (pending, reply) in batch.into_iter().zip(replies) {
                    pending.reply.send(Ok(reply));
                }
            }
            Err(error) => {
                for pending in batch {
                    pending.reply.send(Err(error.clone()));
                }
            }
        }
    }
}

impl SlotBatcher {
    /// Sends a batch that is sorted by operation.
    async fn send(&self, batch: &[Pending]) -> Result<Vec<Option<TokenReply>>> {
        let counter = self.tokens.counter(&self.keys, self.slot);
        let queued_at = batch.iter().map(|pending| pending.submitted_at).max();
        let reply = match self.client.run_limited(self.call(&counter, batch), queued_at).await {
            Ok(Some(reply)) => reply,
            Err(error) if error.kind() != ErrorKind::Denied => return Err(error),
            // Nothing was done. One key may be on another node, or forbidden to this user.
            _ => return Ok(batch.iter().map(|_| None).collect()),
        };
        let replies = reply.elements(batch.len())?.iter().map(|value| {
            let own = || Reply { value: value.clone(), connection: reply.connection.clone(), ..reply };
            (!matches!(status(value), Some("alone" | "new"))).then(|| (own(), counter.realm_id.clone()))
        });
        Ok(replies.collect())
    }

    /// Builds the keys and arguments that `batch.lua` describes.
    fn call(&self, counter: &Counter, batch: &[Pending]) -> Call {
        let (requests, releases) = batch.split_at(batch.partition_point(|pending| pending.op.0 == Op::Request));
        let withdrawals = &releases[..releases.partition_point(|pending| pending.op.0 == Op::Withdraw)];
        let key_count = 1 + 3 * requests.len() + 2 * releases.len() + withdrawals.len();
        let mut call = Call::start(&script::BATCH, self.slot, key_count);
        let command = &mut call.command;

        command.arg(&counter.key);
        self.add_locks(command, requests);
        self.add_tombstones(command, requests);
        self.add_queues(command, requests);
        self.add_locks(command, releases);
        self.add_queues(command, releases);
        self.add_tombstones(command, withdrawals);

        command.arg(counter.known).arg(requests.len()).arg(withdrawals.len());
        let since = lock_core::kit::unix_seconds();
        let mut previous = None;
        for claim in claims(requests) {
            command.arg(holder_prefix(claim.holder())).arg(millis(claim.ttl()));
            if previous == Some(claim.info()) {
                command.arg("=");
            } else {
                command.arg(with_since(info_suffix(claim.info()), since));
            }
            previous = Some(claim.info());
            command.arg(self.queue.exclusive_place(claim));
        }
        for claim in claims(releases) {
            command.arg(owner(claim));
        }
        for claim in claims(releases) {
            command.arg(self.queue.entry_to_delete(claim));
        }
        for claim in claims(withdrawals) {
            command.arg(tombstone_ttl_ms(claim));
        }
        for claim in claims(requests) {
            command.arg(ask_number(claim, &mut itoa::Buffer::new()));
        }
        call
    }

    fn add_locks(&self, command: &mut Cmd, operations: &[Pending]) {
        for claim in claims(operations) {
            command.arg(self.keys.borrowed_name(claim.share().space(), claim.name()));
        }
    }

    fn add_queues(&self, command: &mut Cmd, operations: &[Pending]) {
        for claim in claims(operations) {
            command.arg(self.keys.borrowed_queue(claim.share().space(), claim.name()));
        }
    }

    fn add_tombstones(&self, command: &mut Cmd, operations: &[Pending]) {
        for claim in claims(operations) {
            let holder = String::from(tombstone_id(claim));
            command.arg(self.keys.borrowed_tombstone(self.slot, &holder));
        }
    }
}

fn claims(operations: &[Pending]) -> impl Iterator<Item = &Claim> {
    operations.iter().map(|pending| &pending.op.1)
}
