//! [`Together`]: sends calls in one message, where they form lists.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use lock_core::{Attempt, Claim, FencingToken, LockStore, ReleaseOutcome, Space};
use lock_mysql::MySqlStore;
use lock_testkit::{MariaDb, Proxy, eventually};

use crate::fixture::{Table, name, open};

/// A store whose concurrent calls are sent in one message.
pub(crate) struct Together {
    pub(crate) store: Arc<MySqlStore>,
    pub(crate) proxy: Proxy,
}

impl Together {
    pub(crate) async fn new(table: &Table) -> Together {
        Together::as_user(table, "root").await
    }

    pub(crate) async fn as_user(table: &Table, user: &str) -> Together {
        let proxy = Proxy::to(table.server.port());
        let url = format!("mysql://{user}@127.0.0.1:{}/locks?table={}", proxy.port(), table.name);
        Together { store: open(&format!("{url}&sslmode=disable&prune_after=0s")).await, proxy }
    }

    /// Starts the calls while an earlier one occupies the only connection.
    pub(crate) async fn run<T>(&self, calls: impl Future<Output = T>) -> T {
        self.proxy.hold_at("order by place");
        let ahead = name("ahead");
        let behind = async {
            eventually("the earlier call", async || self.proxy.is_holding()).await;
            tokio::join!(calls, async { self.proxy.forward() }).0
        };
        tokio::join!(self.store.waiters(&ahead, Space::Locks), behind).1
    }

    /// Returns the token of each claim that was granted.
    pub(crate) async fn request(&self, claims: &[Claim]) -> Vec<Option<FencingToken>> {
        let attempts = self.run(join_all(claims.iter().map(|claim| self.store.request(claim)))).await;
        attempts.into_iter().map(|attempt| token_of(attempt.unwrap())).collect()
    }

    pub(crate) async fn count_grants(&self, claims: &[Claim]) -> usize {
        self.request(claims).await.iter().flatten().count()
    }

    pub(crate) async fn release(&self, claims: &[Claim]) -> Vec<bool> {
        let outcomes = self.run(join_all(claims.iter().map(|claim| self.store.release(claim, Duration::ZERO)))).await;
        outcomes.into_iter().map(|outcome| outcome.unwrap() == ReleaseOutcome::Held).collect()
    }
}

pub(crate) fn token_of(attempt: Attempt) -> Option<FencingToken> {
    match attempt {
        Attempt::Granted(lease) => lease.token,
        Attempt::Held(_) => None,
    }
}

pub(crate) fn count_statements(server: &MariaDb) -> usize {
    server.sql("show global status like 'Questions'").split_once('\t').unwrap().1.parse().unwrap()
}
