//! How often a queued waiter polls, on every store without notifications.

use std::time::Duration;

use tokio::time::Instant;

use crate::contract::PollInterval;

/// Added to the turns seen, so that one slow turn does not make every waiter oversleep and slow the queue further.
const ASSUMED_TURNS: u32 = 4;

/// The progress of one waiter through a queue, from which its polling interval follows.
#[derive(Clone, Debug, Default)]
pub struct QueuePoll {
    /// When the waiter entered the queue or reached its front, and how many waiters were ahead then.
    start: Option<(Instant, u32)>,
}

impl QueuePoll {
    /// Returns the pause before the next poll, for a waiter with `ahead` other waiters before it.
    ///
    /// At the front, the pause grows with the time spent there, within `interval`. Further back, it is half of the
    /// expected time to the front at the queue's pace so far, within `interval` for each waiter ahead.
    ///
    /// A stall looks like a slow pace, so a pause above the lower bound is at most half of the time waited so far. A
    /// waiter then oversleeps by at most half of the stall.
    pub fn next_pause(&mut self, ahead: u32, interval: PollInterval) -> Duration {
        let now = Instant::now();
        self.start.take_if(|(_, first_ahead)| ahead == 0 && *first_ahead > 0);
        let (since, first_ahead) = *self.start.get_or_insert((now, ahead));
        if ahead == 0 {
            return interval.after(now - since);
        }
        let pace = (now - since) / first_ahead.saturating_sub(ahead).saturating_add(ASSUMED_TURNS);
        let per_waiter = pace.min((now - since) / ahead) / 2;
        interval.clamp(per_waiter).saturating_mul(ahead)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn pause_follows_position_and_pace() {
        let millis = Duration::from_millis;
        let (mut poll, interval) = (QueuePoll::default(), PollInterval::new(millis(1), millis(100)));
        assert_eq!(poll.next_pause(10, interval), millis(10));
        tokio::time::advance(millis(200)).await;
        assert_eq!(poll.next_pause(4, interval), millis(40));
        tokio::time::advance(Duration::from_secs(60)).await;
        assert_eq!(poll.next_pause(4, interval), millis(400));
        assert_eq!(poll.next_pause(0, interval), millis(1));
        tokio::time::advance(millis(300)).await;
        assert_eq!(poll.next_pause(0, interval), millis(30));
    }

    #[tokio::test(start_paused = true)]
    async fn waiter_oversleeps_by_at_most_half_of_a_stall() {
        let millis = Duration::from_millis;
        let interval = PollInterval::new(millis(10), millis(200));
        let turn = millis(12);
        for (length, stall) in [(15, millis(200)), (63, millis(600)), (63, millis(3000))] {
            let mut poll = QueuePoll::default();
            let resumes = Instant::now() + stall;
            let mut ahead: u32 = length;
            while ahead > 0 {
                tokio::time::advance(poll.next_pause(ahead, interval)).await;
                ahead = length.saturating_sub(resumes.elapsed().div_duration_f64(turn) as u32);
            }
            let overslept = resumes.elapsed() - turn * length;
            assert!(overslept <= stall / 2, "{overslept:?} after a stall of {stall:?} behind {length} waiters");
        }
    }
}
