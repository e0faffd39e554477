//! [`Editor`]: a handle's changes to the holders of one semaphore.
//!
//! Every change is a compare-and-swap of the same document. Of 40 simultaneous ones, one would win and 39 would start
//! again. So the editor has one write in flight, and the changes that arrive meanwhile form a *batch*, which shares the
//! next read and write. A refusal only reads, and never waits here.
//!
//! For example, A holds one of two permits. While B's request is being written, C and D request permits, and A releases:
//!
//! 1. B's write ends. The editor reads the semaphore, and finds A and B.
//! 2. It removes A from that snapshot, and adds C. D no longer fits, so its request is told to read again.
//! 3. One transaction deletes A's key, locks C's key and swaps the document.
//!
//! The transaction also serves the [offers](super::offer) of clients that keep losing the race against it.
//!
//! Invariants:
//!
//! 1. A batch is applied whole or not at all, and only if the document is unchanged since it was read. Exclusion
//!    therefore does not depend on the editor, and other clients need none.
//! 2. Batches are written in order, so the release of a cancelled request sees what that request was granted. If the
//!    batch is unanswered, the release ends the claim's session, and a late copy fails for all of its claims.
//! 3. Batches run on the background runtime. On a caller's runtime, they would stop whenever that is idle or ending,
//!    and so would every release behind them.
//! 4. What is wrong with one request fails no other change. The others are at most told to try again.
//!
//! An unanswered batch holds up the later ones until the response timeout. If the process exits before then, without a
//! `shutdown`, the releases behind it are never sent, and their permits stay held until their sessions end.

mod draft;

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};

use lock_core::kit::{BatchExecutor, Batcher, PendingOp, Priority, locked};
use lock_core::{Claim, LockName, Result, Space};

use self::draft::{Draft, MAX_CHANGE_OPS};
use super::{ACQUIRING, Context, Outcome, Refusal, queue, refusal};
use crate::client::CallKind;
use crate::error::{is_rejection, refused};
use crate::layout::kv::{KvOp, Pair, TxnError};

/// A removal has two operations, and all removals of a batch must fit into its transaction.
const MAX_BATCH_ENTRIES: usize = MAX_CHANGE_OPS / 2;
/// Even a batch of requests counts as a release. Otherwise the releases behind it would wait for a connection behind
/// all requests of the process.
const CALL_KIND: CallKind = CallKind::Release;

/// A handle's editors that are in use. Each removes its entry when it is dropped.
#[derive(Clone, Default)]
pub(crate) struct Editors(Arc<Mutex<HashMap<LockName, Weak<Editor>>>>);

pub(super) struct Editor {
    cx: Arc<Context>,
    editors: Editors,
    name: LockName,
    batcher: Batcher<Change, Outcome<Vec<Pair>>>,
    ended_batches: AtomicU64,
}

/// A request's own transaction, which saves the editor a read if that request is alone.
pub(super) struct Prepared {
    pub(super) ops: Vec<KvOp>,
    /// The editor's [count of batches](Editor::ended_batches) before the request read the semaphore.
    pub(super) version: u64,
}

pub(super) struct Change {
    claim: Claim,
    session: String,
    kind: ChangeKind,
}

enum ChangeKind {
    Add(Option<Prepared>),
    Remove,
}

type Pending = PendingOp<Change, Outcome<Vec<Pair>>>;

impl Editors {
    pub(super) fn of(&self, cx: &Arc<Context>, name: &LockName) -> Arc<Editor> {
        let mut editors = locked(&self.0);
        if let Some(editor) = editors.get(name).and_then(Weak::upgrade) {
            return editor;
        }
        let editor = Arc::new(Editor {
            cx: cx.clone(),
            editors: self.clone(),
            name: name.clone(),
            batcher: Batcher::new("Consul", MAX_BATCH_ENTRIES).in_background(),
            ended_batches: AtomicU64::new(0),
        });
        editors.insert(name.clone(), Arc::downgrade(&editor));
        editor
    }
}

impl Editor {
    /// The number of batches that have ended, whatever their result. Each may have outdated a snapshot.
    pub(super) fn ended_batches(&self) -> u64 {
        self.ended_batches.load(Ordering::Relaxed)
    }

    /// Gives the claim a permit, if there is still room without removing ended holders.
    pub(super) async fn add(
        self: &Arc<Self>,
        claim: &Claim,
        session: &str,
        prepared: Option<Prepared>,
    ) -> Result<Outcome<Vec<Pair>>> {
        self.cx.check_realm()?;
        self.submit(claim, session, ChangeKind::Add(prepared)).await
    }

    /// Removes the claim's permit. The result is `Applied(false)` if it has none.
    pub(super) async fn remove(self: &Arc<Self>, claim: &Claim, session: &str) -> Result<Outcome<bool>> {
        Ok(match self.submit(claim, session, ChangeKind::Remove).await? {
            Outcome::Applied(_) => Outcome::Applied(true),
            Outcome::Refused(Refusal::SessionGone) => Outcome::Applied(false),
            Outcome::Refused(refusal) => Outcome::Refused(refusal),
        })
    }

    async fn submit(self: &Arc<Self>, claim: &Claim, session: &str, kind: ChangeKind) -> Result<Outcome<Vec<Pair>>> {
        let change = Change { claim: claim.clone(), session: session.to_owned(), kind };
        Batcher::run(self, change, Priority::Normal).await
    }

    /// Writes a batch. Changes with an answer of their own get it and leave `batch`. The result is for the others.
    async fn write(&self, batch: &mut Vec<Pending>, serves_offers: bool) -> Result<Outcome<Vec<Pair>>> {
        let mut ops = match self.prepared_ops(batch) {
            Some(ops) => ops,
            None => self.read_and_combine(batch, serves_offers).await?,
        };
        if batch.is_empty() {
            return Ok(Outcome::Refused(Refusal::Changed));
        }

        // Only a grant depends on the realm. A permit can still be released after another realm has begun.
        let mark = self.cx.mark();
        let checks_realm = batch.iter().any(is_addition);
        if checks_realm {
            ops.insert(0, mark.is_unchanged());
        }
        // After a repeated removal, the release would find no permit, and report that the lease had been lost.
        let is_repeatable = batch.iter().all(is_addition);
        let action = if is_repeatable { ACQUIRING } else { "releasing a permit" };
        let errors = match self.cx.client.transact(CALL_KIND, action, &ops, is_repeatable).await? {
            Ok(pairs) => return Ok(Outcome::Applied(pairs)),
            Err(errors) => errors,
        };

        if checks_realm && errors.iter().any(|error| error.op_index == 0) {
            let additions = batch.extract_if(.., |pending| is_addition(pending));
            PendingOp::reject_all(additions, &self.cx.lose_realm(&mark));
        } else if refusal(&errors).is_some() {
            self.answer_ended_sessions(batch, &ops, &errors);
        } else {
            return Err(refused(action, &errors));
        }
        Ok(Outcome::Refused(Refusal::Changed))
    }

    /// The transaction of a request that is alone in its batch, unless an earlier batch has outdated it.
    fn prepared_ops(&self, batch: &[Pending]) -> Option<Vec<KvOp>> {
        let [only] = batch else { return None };
        match &only.op.kind {
            ChangeKind::Add(Some(prepared)) if prepared.version == self.ended_batches() => Some(prepared.ops.clone()),
            ChangeKind::Add(_) | ChangeKind::Remove => None,
        }
    }

    /// Returns one transaction for the changes that are possible now. The others are answered, and leave `batch`.
    async fn read_and_combine(&self, batch: &mut Vec<Pending>, serves_offers: bool) -> Result<Vec<KvOp>> {
        let (holders, waiters) = queue::read_name(&self.cx, CALL_KIND, &self.name, Space::Permits).await?;
        let mut draft = Draft::new(holders.semaphore, waiters);
        // Removals come first, because they make room.
        batch.sort_by_key(is_addition);
        for pending in std::mem::take(batch) {
            let Change { claim, session, kind } = &pending.op;
            let (is_included, otherwise) = match kind {
                ChangeKind::Remove => (draft.remove(claim, session), Refusal::SessionGone),
                // It was cancelled during the read.
                ChangeKind::Add(_) if !pending.reply.is_wanted() => continue,
                ChangeKind::Add(_) => (draft.add(claim, session, &self.key_of(&pending)), Refusal::Changed),
            };
            if is_included {
                batch.push(pending);
            } else {
                pending.reply.send(Ok(Outcome::Refused(otherwise)));
            }
        }
        if serves_offers {
            draft.serve_offers(|session| self.cx.keys.permit_key(&self.name, session));
        }
        Ok(draft.into_ops())
    }

    /// Answers the requests whose own session has ended. If the others were told so, they would abandon live sessions.
    fn answer_ended_sessions(&self, batch: &mut Vec<Pending>, ops: &[KvOp], errors: &[TxnError]) {
        for error in errors {
            if refusal(std::slice::from_ref(error)) != Some(Refusal::SessionGone) {
                continue;
            }
            let Some(failed) = ops.get(error.op_index) else { continue };
            for pending in batch.extract_if(.., |pending| self.key_of(pending) == failed.key) {
                pending.reply.send(Ok(Outcome::Refused(Refusal::SessionGone)));
            }
        }
    }

    fn key_of(&self, pending: &Pending) -> String {
        self.cx.keys.permit_key(&self.name, &pending.op.session)
    }
}

fn is_addition(pending: &Pending) -> bool {
    matches!(pending.op.kind, ChangeKind::Add(_))
}

impl BatchExecutor for Editor {
    type Op = Change;
    type Reply = Outcome<Vec<Pair>>;

    fn batcher(&self) -> &Batcher<Change, Outcome<Vec<Pair>>> {
        &self.batcher
    }

    async fn execute(self: Arc<Self>, batch: Vec<Pending>) {
        let mut parts = vec![batch];
        let mut serves_offers = true;
        while let Some(mut part) = parts.pop() {
            let result = self.write(&mut part, serves_offers).await;
            self.ended_batches.fetch_add(1, Ordering::Relaxed);
            match result {
                Ok(outcome) => {
                    for pending in part {
                        pending.reply.send(Ok(outcome.clone()));
                    }
                }
                // The offers may have made it too large for this agent.
                Err(error) if is_rejection(&error) && serves_offers => {
                    serves_offers = false;
                    parts.push(part);
                }
                // Together they are too large for this agent.
                Err(error) if is_rejection(&error) && part.len() > 1 => {
                    let second = part.split_off(part.len() / 2);
                    parts.extend([second, part]);
                }
                Err(error) => PendingOp::reject_all(part, &error),
            }
        }
    }
}

impl Drop for Editor {
    fn drop(&mut self) {
        let mut editors = locked(&self.editors.0);
        // A new editor may have taken the entry since the last reference to this one was dropped.
        if editors.get(&self.name).is_some_and(|editor| editor.strong_count() == 0) {
            editors.remove(&self.name);
        }
    }
}
