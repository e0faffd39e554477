//! Waiting for a release, or for a departure from the queue.

use std::sync::Mutex;
use std::time::Duration;

use lock_core::kit::locked;
use lock_core::kit::sql::row_name_of;
use lock_core::{Claim, Contention, Result};
use lock_sql::attachment;
use tokio::time::{sleep, timeout};

use crate::client::connection::ConnectionKind;
use crate::client::watch::Subscription;
use crate::layout::queue::DEPARTURE_MARK;
use crate::layout::statement::Value;
use crate::protocol::Context;
use crate::protocol::outcome::Obstacle;

/// The longest pause between two attempts to register on a locked row.
const MAX_PAUSE: Duration = Duration::from_millis(100);

/// Waits until what is in the way is released. It pends where nobody would announce that.
pub(super) async fn wait(cx: &Context, claim: &Claim, held: &Contention) -> Result<()> {
    drop(take_departures(claim));
    if cx.client.kind() == ConnectionKind::Pooled {
        sleep(cx.client.config().poll_interval).await;
        return Ok(());
    }
    let Some(holder) = held.by.holder else { return std::future::pending().await };
    let name = row_name_of(claim);
    let mut values = vec![Value::text(&name), Value::text(holder)];
    let statement = match Obstacle::of(held) {
        Obstacle::Unannounced => return std::future::pending().await,
        Obstacle::Lease => &cx.statements.register_waiter,
        Obstacle::Shares => {
            // An exclusive claim waits for all of them, one after the other; another for any.
            values.push(Value::Number(i64::from(!claim.share().is_exclusive())));
            &cx.statements.register_share_waiter
        }
    };
    let mut subscription = cx.wakeups.subscribe(&name);
    cx.wakeups.ensure_listening().await?;
    // Only now, so that no notification is missed from here on. If the lease ended before,
    // there will be none.
    let mut pause = Duration::from_millis(1);
    loop {
        let reply = cx.client.run(statement, &values).await?;
        let row = reply.first()?;
        if reply.get(row, "announced")? {
            subscription.recv().await;
            return Ok(());
        }
        // A lease that is held but not announced has a locked row.
        if !reply.get(row, "held").unwrap_or(false) || timeout(pause, subscription.recv()).await.is_ok() {
            return Ok(());
        }
        pause = (pause * 2).min(MAX_PAUSE);
    }
}

fn departures(claim: &Claim) -> &Mutex<Option<Subscription>> {
    attachment(claim, Mutex::default)
}

pub(super) fn take_departures(claim: &Claim) -> Option<Subscription> {
    locked(departures(claim)).take()
}

/// Subscribes before the claim reads the queue, because it does not know its predecessor until afterwards.
pub(super) fn watch_departures(cx: &Context, claim: &Claim) {
    let subscription = cx.wakeups.subscribe(&format!("{DEPARTURE_MARK}{}", row_name_of(claim)));
    *locked(departures(claim)) = cx.wakeups.is_listening().then_some(subscription);
}

pub(super) async fn departure(cx: &Context, claim: &Claim, holder: &str) -> Result<bool> {
    match take_departures(claim) {
        Some(subscription) => Ok(subscription.recv_from(holder).await),
        // The departure may have been missed, so the claim has to read the queue again.
        None => cx.wakeups.ensure_listening().await.map(|()| false),
    }
}
