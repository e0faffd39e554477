//! Corrects the terms of a write during which the server's clock stepped forward.
//!
//! Suppose that a read shows 100 s on the server's clock, so a grant with a TTL of 30 s stores an end of 130 s. The
//! clock then steps by a minute, and the write's reply shows 160 s. Other processes would see that lease as ended while
//! its holder starts to work. So a second write moves the end to 190 s, and only then does the grant succeed.

use lock_core::{Effect, Error, ErrorKind, Result};

use super::{Transaction, Write};
use crate::backend::Backend;
use crate::layout::record::{millis, random_id, unix_millis};
use crate::protocol::link::Written;
use crate::protocol::snapshot::Snapshot;

/// Each correction is a write, during which the clock may step again.
const MAX_CORRECTIONS: usize = 3;

impl<B: Backend> Transaction<'_, B> {
    /// Compares the server's clock after a write with the time that the write's terms assume. If the clock has stepped
    /// forward, others would see those terms end early, so they are corrected before the steps succeed.
    pub(super) async fn check_clock(
        &mut self,
        mut snapshot: Snapshot<B::Version>,
        write: &Write,
    ) -> Result<Snapshot<B::Version>> {
        self.has_written = true;
        if write.beats.is_empty() {
            return Ok(snapshot);
        }
        let Some(mut assumed) = write.latest_date else { return Ok(snapshot) };
        for _ in 0..MAX_CORRECTIONS {
            let now = self.link.clock.now();
            let expected = assumed.saturating_add(millis(now.since(write.drafted)));
            let Some(date) = snapshot.stamp.date.map(unix_millis) else { return Ok(snapshot) };
            if date <= expected {
                return Ok(snapshot);
            }

            // The date is rounded down, and may be as old as the call.
            let uncertainty = self.link.config.clock_resolution + now.since(snapshot.sent);
            let step = date - expected + millis(uncertainty);
            assumed = assumed.saturating_add(step);
            for entry in &mut snapshot.record.entries {
                if write.beats.contains(&entry.term.beat) {
                    entry.term.ends_at = entry.term.ends_at.map(|ends| ends.saturating_add(step));
                }
            }

            self.observe(&snapshot.record, now);
            let draft = snapshot.draft(self.link.config, &self.memory.first_seen, None, snapshot.sent, now);
            // The snapshot may be from a read, and show that another process has dropped an entry already.
            let is_present = |beat: &u64| draft.holders().any(|entry| entry.term.beat == *beat);
            if !write.beats.iter().all(is_present) {
                return Err(self.clock_stepped());
            }
            let occupancy = draft.occupancy();
            let policy = self.policy();
            match self.link.write(&snapshot, draft.record, occupancy, random_id(), &policy).await? {
                Written::Applied(written) => snapshot = *written,
                Written::Conflict { .. } => return Err(self.clock_stepped()),
            }
        }
        Err(self.clock_stepped())
    }

    fn clock_stepped(&self) -> Error {
        let text = format!("the server's clock stepped forward during a write of \"{}\"; retry", self.link.slot.name);
        Error::new(ErrorKind::Unavailable, Effect::Unknown, text)
    }
}
