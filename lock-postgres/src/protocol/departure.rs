//! Waiting for the predecessor to leave the queue.
//!
//! A notification wakes every listening backend of the database, whatever its channel, and then each of their clients.
//! So a process whose only waiter is far back in a fast queue stops listening for most of the expected wait.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::client::subscribers::{Departure, Subscription};
use crate::protocol::{Context, wait};

/// The number of departures that are timed to estimate the queue's pace.
const TIMED_DEPARTURES: usize = 5;

/// A pause costs three statements, so it has to skip at least this many notifications.
const MIN_SKIPPED: u32 = 16;

/// The longest pause, and so the longest that the lock stays free if the queue speeds up during one.
const MAX_PAUSE: Duration = Duration::from_millis(750);

/// Why a waiter has stopped listening.
#[derive(Debug, PartialEq)]
enum Outcome {
    Departed(Departure),
    /// The queue moves quickly, and the predecessor is not expected to leave within this time.
    Pause(Duration),
}

/// Waits until `predecessor` may have left the queue. `subscription` is to all departures from that queue.
pub(super) async fn wait(cx: &Context, subscription: Subscription, predecessor: &str, ahead: u64) -> Departure {
    // This ends the subscription, which would prevent the pause.
    let pause = match follow_queue(subscription, predecessor, ahead).await {
        Outcome::Departed(departure) => return departure,
        Outcome::Pause(pause) => pause,
    };
    cx.wakeups.pause();
    sleep(pause).await;
    // Before the claim reads the queue, or it would have to read it again. If this fails, its next wait polls.
    wait::listen(cx).await;
    Departure::Uncertain
}

/// Listens until the predecessor may have left, or the queue's pace justifies a pause.
async fn follow_queue(mut subscription: Subscription, predecessor: &str, ahead: u64) -> Outcome {
    let ahead = u32::try_from(ahead).unwrap_or(u32::MAX);
    if skippable(ahead) < MIN_SKIPPED {
        return Outcome::Departed(subscription.recv_from(predecessor).await);
    }
    let mut intervals = [Duration::ZERO; TIMED_DEPARTURES];
    for interval in &mut intervals {
        if !subscription.is_only_one() {
            return Outcome::Departed(subscription.recv_from(predecessor).await);
        }
        let started = Instant::now();
        subscription.recv().await;
        if let Some(departure) = subscription.received_from(predecessor) {
            return Outcome::Departed(departure);
        }
        *interval = started.elapsed();
    }
    match pause_for(ahead, intervals) {
        Some(pause) => Outcome::Pause(pause),
        None => Outcome::Departed(subscription.recv_from(predecessor).await),
    }
}

/// The number of departures to sleep through. A quarter of those that remain after the timed ones is the margin.
fn skippable(ahead: u32) -> u32 {
    ahead.saturating_sub(TIMED_DEPARTURES as u32) / 4 * 3
}

/// How long to stop listening, if that is worth its statements.
fn pause_for(ahead: u32, mut intervals: [Duration; TIMED_DEPARTURES]) -> Option<Duration> {
    intervals.sort_unstable();
    // The median, because one long hold would raise the mean and make the waiter late.
    let pace = intervals[TIMED_DEPARTURES / 2];
    let pause = pace.saturating_mul(skippable(ahead)).min(MAX_PAUSE);
    (pause >= pace.saturating_mul(MIN_SKIPPED)).then_some(pause)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::client::subscribers::{Subscribers, Topic};
    use crate::layout::queue::{DEPARTURE_MARK, END_MARK};

    const NOTIFIED: Outcome = Outcome::Departed(Departure::LeaseEnded);

    /// Follows a queue of 100 waiters who leave at this pace. The predecessor is the `turn`th to leave.
    async fn follow(subscribers: &Arc<Subscribers>, pace_millis: u64, turn: u64) -> Outcome {
        const AHEAD: u64 = 100;
        let subscription = subscribers.subscribe(Topic::Departures("job".to_owned()));
        let departures = async {
            for holder in 1..=AHEAD {
                sleep(Duration::from_millis(pace_millis)).await;
                subscribers.notify(&format!("{DEPARTURE_MARK}job{DEPARTURE_MARK}{holder}{END_MARK}"));
            }
            sleep(MAX_PAUSE).await;
        };
        let predecessor = turn.to_string();
        tokio::select! {
            outcome = follow_queue(subscription, &predecessor, AHEAD) => outcome,
            () = departures => panic!("the waiter missed its predecessor's departure"),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn distant_waiter_pauses_only_below_47_ms_per_departure() {
        let subscribers = Arc::default();
        assert_eq!(follow(&subscribers, 5, 100).await, Outcome::Pause(Duration::from_millis(345)));
        assert_eq!(follow(&subscribers, 46, 100).await, Outcome::Pause(MAX_PAUSE));
        assert_eq!(follow(&subscribers, 47, 100).await, NOTIFIED);
    }

    #[tokio::test(start_paused = true)]
    async fn distant_waiter_does_not_pause_beside_another_waiter() {
        for topic in [Topic::Releases("other".to_owned()), Topic::Departures("job".to_owned())] {
            let subscribers = Arc::new(Subscribers::default());
            let _other = subscribers.subscribe(topic);
            assert_eq!(follow(&subscribers, 5, 100).await, NOTIFIED);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn predecessor_that_leaves_while_the_pace_is_timed_is_noticed() {
        assert_eq!(follow(&Arc::default(), 5, 3).await, NOTIFIED);
    }

    fn pause(ahead: u32, millis: [u64; TIMED_DEPARTURES]) -> Option<u128> {
        pause_for(ahead, millis.map(Duration::from_millis)).map(|pause| pause.as_millis())
    }

    #[test]
    fn only_a_distant_waiter_in_a_fast_queue_pauses() {
        assert_eq!(pause(45, [10; 5]), Some(300));
        assert_eq!(pause(28, [10; 5]), None);
        assert_eq!(pause(128, [100; 5]), None);
    }

    #[test]
    fn pause_is_limited_and_ignores_a_long_hold() {
        assert_eq!(pause(128, [20; 5]), Some(750));
        assert_eq!(pause(45, [10, 900, 10, 10, 10]), Some(300));
    }
}
