//! [`Resend`]: paces a write that is refused although its record is unchanged.
//!
//! That does not decide the write. It usually means that another write is about to be applied, and the next read shows
//! that one. But a NATS leader that is cut off from its peers never completes the other write, and refuses all later
//! ones until it notices its isolation. So the rule for a silent call applies: after the same time, the write is sent
//! on a new connection.

use std::time::Duration;

use lock_core::Moment;
use lock_core::kit::Backoff;

use crate::backend::Backend;
use crate::client::Client;

/// The bounds of the pause before the same write is sent again.
const MIN_RESEND_DELAY: Duration = Duration::from_millis(20);
const MAX_RESEND_DELAY: Duration = Duration::from_millis(400);

/// The refusals of one write.
pub(super) struct Resend {
    delay: Backoff,
    /// The first refusal since the connections were last reset.
    first_refusal: Option<Moment>,
}

impl Resend {
    pub(super) fn new() -> Resend {
        Resend { delay: Backoff::new(MIN_RESEND_DELAY, MAX_RESEND_DELAY), first_refusal: None }
    }

    /// Waits until the write may be sent again. Its last refusal arrived at `refused_at`, and a read that was sent at
    /// `read_at` has found the record unchanged.
    pub(super) async fn prepare<B: Backend>(&mut self, client: &Client<B>, refused_at: Moment, read_at: Moment) {
        // The round trips of the write and the read do not count, or a distant client would reconnect after a race.
        let first_refusal = *self.first_refusal.get_or_insert(refused_at);
        let is_overdue = read_at.since(first_refusal) >= client.resend_interval();
        tokio::time::sleep(self.delay.next_jittered()).await;
        if is_overdue {
            client.backend.reset_connections();
            self.first_refusal = None;
        }
    }
}
