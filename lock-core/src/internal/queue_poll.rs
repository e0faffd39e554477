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
    pub fn next_pause(&mut self, ahead: u32, interval: PollInterval) -> Duration {
        let now = Instant::now();
        self.start.take_if(|(_, first_ahead)| ahead == 0 && *first_ahead > 0);
        let (since, first_ahead) = *self.start.get_or_insert((now, ahead));
        if ahead == 0 {
            return interval.after(now - since);
        }
        let pace = (now - since) / first_ahead.saturating_sub(ahead).saturating_add(ASSUMED_TURNS);
        interval.clamp(pace / 2).saturating_mul(ahead)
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
}
