use std::time::Duration;

use lock_core::kit::{ReplyReceiver, reply_channel};

use super::*;

/// A queue, and the callers that wait for its calls.
#[derive(Default)]
struct Waiting {
    queue: CallQueue,
    callers: Vec<ReplyReceiver<Reply>>,
}

impl Waiting {
    fn push(&mut self, statement: &Statement, names: impl IntoIterator<Item: ToString>) {
        for name in names {
            let (reply, caller) = reply_channel();
            self.queue.push(statement, vec![Value::text(name)], false, reply);
            self.callers.push(caller);
        }
    }

    /// Takes a message, and returns the action and the number of entries of each batch.
    fn next(&mut self) -> Vec<(&'static str, usize)> {
        self.queue.take_message(true).iter().map(|batch| (batch.statement.action, batch.entries.len())).collect()
    }

    /// Like [`next`](Waiting::next), for a quick message.
    fn next_turn(&mut self, due: Instant) -> Vec<(&'static str, usize)> {
        self.queue.take_turn(due).iter().map(|batch| (batch.statement.action, batch.entries.len())).collect()
    }
}

fn statement(action: &'static str, key: Key) -> Statement {
    Statement::new(action, action).batched(key)
}

fn release() -> Statement {
    Statement::new("release", "release").for_release().batched(Key::Name)
}

#[test]
fn message_has_every_line_with_releases_first_and_no_cancelled_call() {
    let mut waiting = Waiting::default();
    waiting.push(&statement("cancelled", Key::Name), 0..2);
    waiting.callers.clear();
    waiting.push(&statement("request", Key::Name), 0..3);
    waiting.push(&statement("enter", Key::Name), 0..1);
    waiting.push(&release(), 0..2);
    assert_eq!(waiting.next(), [("release", 2), ("request", 3), ("enter", 1)]);
    assert!(waiting.queue.is_empty());
}

#[test]
fn bursts_take_turns_with_other_lines() {
    let mut waiting = Waiting::default();
    waiting.push(&statement("permit", Key::Name), 0..2 * MAX_CALLS + 1);
    waiting.push(&statement("admit", Key::Name), 0..1);
    waiting.push(&release(), 0..MAX_CALLS);
    waiting.push(&statement("enter", Key::Name), 0..1);
    assert_eq!(waiting.next(), [("permit", MAX_CALLS)]);
    assert_eq!(waiting.next(), [("admit", 1), ("enter", 1)]);
    assert_eq!(waiting.next(), [("release", MAX_CALLS)]);
    assert_eq!(waiting.next(), [("permit", MAX_CALLS)]);
    assert_eq!(waiting.next(), [("permit", 1)]);
}

#[test]
fn single_turns_serve_the_lines_in_order() {
    let mut waiting = Waiting::default();
    waiting.push(&statement("cancelled", Key::Name), 0..2);
    waiting.callers.clear();
    waiting.push(&statement("request", Key::Name), 0..MAX_CALLS + 1);
    waiting.push(&release(), 0..2);
    for expected in [("request", MAX_CALLS), ("release", 2), ("request", 1)] {
        assert_eq!(waiting.next_turn(Instant::now()), [expected]);
    }
    assert!(waiting.next_turn(Instant::now()).is_empty());
}

#[tokio::test(start_paused = true)]
async fn line_gathers_calls_until_its_turn_is_answered_or_due_or_it_is_full() {
    let request = statement("request", Key::Name);
    let due = Instant::now() + Duration::from_millis(5);
    let mut waiting = Waiting::default();
    waiting.push(&request, 0..1);
    assert_eq!(waiting.next_turn(due), [("request", 1)]);
    waiting.push(&request, 1..3);
    assert_eq!(waiting.queue.all_gather_until(), Some(due));

    // Another line passes it.
    waiting.push(&release(), 0..1);
    assert_eq!(waiting.queue.all_gather_until(), None);
    assert_eq!(waiting.next_turn(due), [("release", 1)]);
    assert_eq!(waiting.queue.all_gather_until(), Some(due));

    waiting.queue.end_turn(&request);
    assert_eq!(waiting.queue.all_gather_until(), None);
    assert_eq!(waiting.next_turn(due), [("request", 2)]);

    waiting.push(&request, 0..=MAX_CALLS);
    assert_eq!(waiting.queue.all_gather_until(), None);
    assert_eq!(waiting.next_turn(due), [("request", MAX_CALLS)]);
    assert_eq!(waiting.queue.all_gather_until(), Some(due));

    // A batch that hangs must not keep its line behind the others.
    tokio::time::sleep_until(due).await;
    waiting.push(&release(), 0..1);
    assert_eq!(waiting.next_turn(due), [("request", 1)]);
}

#[test]
fn calls_with_one_key_are_sent_in_turn_or_share_an_entry() {
    let mut waiting = Waiting::default();
    waiting.push(&statement("write", Key::Name), ["a", "a", "b"]);
    waiting.push(&statement("read", Key::None), ["a", "a", "b"]);
    waiting.push(&statement("request", Key::SharedName), ["a", "a", "b"]);
    assert_eq!(waiting.next(), [("write", 2), ("read", 3), ("request", 2)]);
    assert_eq!(waiting.next(), [("write", 1)]);
}

#[test]
fn batches_keep_the_limit_on_bytes_and_an_oversized_call_lets_one_pass() {
    let mut waiting = Waiting::default();
    let publish = statement("publish", Key::None);
    waiting.push(&publish, [3, 1, 1, 1].map(|halves| "x".repeat(halves * MAX_BYTES / 2)));
    waiting.push(&release(), 0..1);
    assert_eq!(waiting.next(), [("publish", 2)]);
    assert_eq!(waiting.next(), [("release", 1)]);
    waiting.push(&publish, 0..2);
    assert_eq!(waiting.next(), [("publish", 1)]);
    assert_eq!(waiting.next(), [("publish", 3)]);
}

#[test]
fn halves_of_a_failed_batch_take_no_further_calls() {
    let mut waiting = Waiting::default();
    let request = statement("request", Key::Name);
    waiting.push(&request, 0..4);
    let mut failed = waiting.queue.take_message(true).remove(0);
    waiting.push(&request, 4..9);
    failed.halve();
    waiting.queue.put_back(failed);
    for entries in [2, 2, 5] {
        assert_eq!(waiting.next(), [("request", entries)]);
    }
}

#[test]
fn batch_that_was_not_reached_precedes_the_next_releases_and_is_filled() {
    let mut waiting = Waiting::default();
    let request = statement("request", Key::Name);
    let release = release();
    waiting.push(&request, 0..1);
    waiting.push(&release, 0..1);
    let not_reached = waiting.queue.take_message(true).split_off(1);
    waiting.push(&release, 1..2);
    waiting.push(&request, 1..3);
    waiting.queue.put_first(not_reached);
    assert_eq!(waiting.next(), [("request", 3), ("release", 1)]);
}

#[test]
fn later_calls_outlast_the_removal_of_the_first() {
    let mut waiting = Waiting::default();
    let request = statement("request", Key::Name);
    waiting.push(&release(), 0..1);
    waiting.push(&request, 0..2);
    let arrivals = waiting.queue.arrivals();
    waiting.push(&request, 2..3);
    assert_eq!(waiting.queue.remove_first(arrivals).len(), 3);
    assert_eq!(waiting.next(), [("request", 1)]);
}

#[test]
fn status_read_is_sent_alone_only_if_commits_may_hang() {
    let mut waiting = Waiting::default();
    let request = statement("request", Key::Name);
    let inspect = Statement::new("inspect", "inspect").for_status().batched(Key::None);
    waiting.push(&request, 0..1);
    waiting.push(&inspect, 0..2);
    assert_eq!(waiting.next(), [("request", 1)]);
    waiting.push(&request, 0..1);
    assert_eq!(waiting.next(), [("inspect", 2)]);
    waiting.push(&inspect, 0..2);
    assert_eq!(waiting.queue.take_message(false).len(), 2);
}
