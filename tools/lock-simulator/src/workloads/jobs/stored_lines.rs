//! A name with two active schedules. Only version 0.2.0 and earlier ones create that, so the text is written directly.

use std::time::{Duration, UNIX_EPOCH};

use lock_conformance::Random;
use lock_core::kit::locked;
use lock_core::{Clock, LockName, Result};
use serde_json::json;
use tokio::time::sleep;

use super::fleet::{Fleet, NAME, schedule};
use crate::app::App;
use crate::deployment::Side;
use crate::failure::assert_progress;
use crate::scenario::HostPlan;

impl Fleet {
    /// Stores the first schedule and the second, if there is one.
    pub(super) async fn store_lines(&self, random: &mut Random) {
        let Some(second_period) = self.settings.second_period else { return };
        let app = self.connect(random).await;
        let now_ms = u64::try_from(app.world.date().duration_since(UNIX_EPOCH).unwrap().as_millis()).unwrap();
        let definition = |period: Duration| {
            locked(&self.ledger).note_use(period);
            json!({
                "changed_ms": now_ms,
                "created_ms": now_ms,
                "text": schedule(period).to_string(),
                "zone": { "name": "UTC", "offset_s": 0, "at_ms": now_ms },
                "standing": "active",
                "has_planned_times": true,
                "since_ms": now_ms + 1,
                "is_successor": false,
            })
        };
        let definitions = [self.settings.period, second_period].map(definition);
        let text = json!({ "format": 1, "runs": [], "schedules": definitions }).to_string();

        let (clock, _) = app.world.clocks.add(random);
        let clock = if app.world.scenario.is_real() { Clock::system() } else { clock };
        let ttl = app.world.scenario.ttl;
        // After a lost reply, the repeated write finds the text and changes nothing.
        loop {
            match tokio::time::timeout(ttl, create(&app, &clock, &text, random)).await {
                Ok(Ok(())) => break,
                Ok(Err(error)) => assert_progress!(error.is_retryable(), "the lines were not stored: {error:?}"),
                Err(_) => {}
            }
            sleep(ttl / 10).await;
        }
        app.close().await;
    }
}

async fn create(app: &App, clock: &Clock, text: &str, random: &mut Random) -> Result<()> {
    let servers = app.world.servers(Side::First);
    let store = servers.open(&app.process, HostPlan::RELIABLE, clock, &app.world.quorum_limits, random).await?;
    store.run_store().unwrap().replace_runs(&LockName::new(NAME)?, None, None, Some(text)).await?;
    Ok(())
}
