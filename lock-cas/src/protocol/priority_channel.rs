//! [`Channel`]: reads and writes a priority record. Requests are advisory, so its calls time out soon and return no
//! errors.

use std::time::Duration;

use lock_core::Clock;
use tokio::time::timeout;

use crate::backend::{Backend, Read, Update};
use crate::client::{Client, Policy};
use crate::config::CasConfig;
use crate::layout::record::{PriorityRecord, encode};

const MIN_CALL_TIMEOUT: Duration = Duration::from_millis(500);

/// The priority record of one record, and the means to reach it.
pub(super) struct Channel<'a, B> {
    pub(super) client: &'a Client<B>,
    pub(super) config: &'a CasConfig,
    pub(super) clock: &'a Clock,
    pub(super) key: &'a str,
}

/// The result of writing a priority record.
pub(super) enum Reply<V> {
    Written(V),
    Conflict,
    /// The call failed or timed out.
    Failed,
}

impl<B: Backend> Channel<'_, B> {
    /// Reads the priority record; `None` if the call fails or times out.
    pub(super) async fn read(&self) -> Option<Read<B::Version>> {
        let limit = call_timeout(self.client.latency());
        let answer = timeout(limit, self.client.read(self.key, &Policy::ADVISORY)).await.ok()?;
        answer.ok()
    }

    /// Replaces the version `before` of the priority record, within `limit`.
    pub(super) async fn write(
        &self,
        before: Option<B::Version>,
        record: &PriorityRecord,
        limit: Duration,
    ) -> Reply<B::Version> {
        let update = Update::new(encode(record));
        let write = self.client.write(self.key, before, update, &Policy::ADVISORY);
        let Ok(answer) = timeout(limit, write).await else { return Reply::Failed };
        match answer {
            Ok(Some((version, _))) => Reply::Written(version),
            Ok(None) => Reply::Conflict,
            Err(_) => Reply::Failed,
        }
    }
}

/// The timeout of a call to a server that is this far away.
pub(super) fn call_timeout(round_trip: Duration) -> Duration {
    MIN_CALL_TIMEOUT.max(round_trip * 4)
}
