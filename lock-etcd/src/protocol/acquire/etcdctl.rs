//! Warns when `etcdctl lock` uses the same name under other keys.

use std::time::Duration;

use etcd_client::GetOptions;
use lock_core::kit::locked;
use lock_core::{Claim, LockName, Space};

use crate::layout::keys::LockKey;
use crate::layout::queue::is_of_recipe;
use crate::protocol::Context;

/// The check costs a read, so a handle makes at most one in this time.
const INTERVAL: Duration = Duration::from_secs(60);

/// The maximum number of keys to read. The range may hold unrelated data.
const MAX_KEYS: i64 = 4;

/// Returns true, and starts the next interval, if this request should be checked. Only an encoded name has
/// other keys than in `etcdctl`.
pub(super) fn is_etcdctl_check_due(cx: &Context, claim: &Claim) -> bool {
    if claim.share().space() != Space::Locks || !claim.name().as_str().contains(['/', '%']) {
        return false;
    }
    let now = cx.clock.now();
    let mut last = locked(&cx.last_etcdctl_check);
    let is_due = last.is_none_or(|last| now.since(last) >= INTERVAL);
    if is_due {
        *last = Some(now);
    }
    is_due
}

/// Logs a warning if `etcdctl lock` holds or awaits this name. A failed read is ignored.
pub(super) async fn warn_of_etcdctl(cx: &Context, name: &LockName) {
    if let Ok(Some(warning)) = tokio::time::timeout(cx.client.timeout, etcdctl_warning(cx, name)).await {
        tracing::warn!(target: lock_core::kit::MISTAKE_TARGET, may_not_exclude = true, "{warning}");
    }
}

async fn etcdctl_warning(cx: &Context, name: &LockName) -> Option<String> {
    let theirs = format!("{}{}", cx.keys.prefix(), name.as_str());
    let options = GetOptions::new().with_prefix().with_limit(MAX_KEYS);
    let found = cx.client.get("inspecting", format!("{theirs}/").as_bytes(), Some(options)).await.ok()?;
    let is_in_use = found.kvs().iter().map(LockKey::of).any(|key| key.lease_id != 0 && is_of_recipe(&key));
    if !is_in_use {
        return None;
    }
    let remedy = match theirs.rsplit_once('/') {
        Some((path, last)) if !last.is_empty() && !last.contains('%') => {
            format!("to share it, use the name {last:?} with the URL path \"/{path}\"")
        }
        // Renaming the other client's lock would admit two of its holders during the rollout.
        _ => "this name cannot be shared, so take both locks until no host uses that one alone".to_owned(),
    };
    Some(format!("`etcdctl lock {theirs:?}` is in use, and does not exclude this lock; {remedy}"))
}

#[cfg(test)]
mod tests {
    use std::process::Stdio;

    use lock_core::{Clock, LockStore};
    use lock_testkit::{Etcd, Process, WAIT_TIMEOUT, until};

    use super::*;
    use crate::config::EtcdConfig;
    use crate::store::EtcdStore;

    #[tokio::test(flavor = "multi_thread")]
    async fn etcdctl_lock_on_unencoded_name_is_reported_with_remedy() {
        let etcd = Etcd::start(1);
        let mut config = EtcdConfig::new(etcd.endpoints()).prefix("app/");
        config.response_timeout = WAIT_TIMEOUT;
        let store = EtcdStore::connect(config, &Clock::system()).await.unwrap();
        let cx = &store.cx;
        let name = LockName::new("jobs/nightly").unwrap();
        let claim = |name: &LockName| Claim::new(name.clone(), WAIT_TIMEOUT);
        store.request(&claim(&LockName::new("plain").unwrap())).await.unwrap();
        assert!(locked(&cx.last_etcdctl_check).is_none(), "a plain name was checked");
        store.request(&claim(&name)).await.unwrap();
        assert!(!is_etcdctl_check_due(cx, &claim(&name)), "the request was not checked");
        assert_eq!(etcdctl_warning(cx, &name).await, None);

        let _theirs = Process::start(etcd.etcdctl().args(["lock", "app/jobs/nightly"]).stdout(Stdio::null()));
        until("etcdctl's key", || {
            etcd.etcdctl().args(["get", "--prefix", "app/jobs/nightly/"]).output().unwrap().stdout.pop()
        });
        let warning = etcdctl_warning(cx, &name).await.unwrap();
        assert!(warning.ends_with(r#"use the name "nightly" with the URL path "/app/jobs""#), "{warning}");

        let _with_slash = Process::start(etcd.etcdctl().args(["lock", "app/daily/"]).stdout(Stdio::null()));
        let name = LockName::new("daily/").unwrap();
        let warning = lock_testkit::eventually("a warning", async || etcdctl_warning(cx, &name).await).await;
        assert!(warning.contains("take both locks"), "{warning}");
    }
}
