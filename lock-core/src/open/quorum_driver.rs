//! [`QuorumDriver`]: opens a quorum from a URL with several hosts.

use std::sync::Arc;

use async_trait::async_trait;

use super::driver_hints::DriverHints;
use super::old_store::require_any_used;
use super::registry::{Driver, Registry, StoreKind};
use super::url::StoreUrl;
use crate::contract::LockStore;
use crate::quorum::{OFFERS, Quorum, open_hosts};
use crate::types::{Clock, ClockKind, Error, Expiry, Fault, Faults, Guarantees, Result, WaitStyle};

/// Opens a [`Quorum`] with one member per host in the URL, using another driver of the same registry. The
/// user, password, path and parameters apply to every member, except for the quorum's own `longest_ttl` and
/// `member_timeout`.
///
/// A majority of the members must be up when the quorum is opened. The others join automatically.
#[derive(Clone, Copy, Debug)]
pub struct QuorumDriver {
    kind: StoreKind,
    member: &'static str,
    hints: DriverHints,
}

impl QuorumDriver {
    /// Creates a driver of this kind whose members use the given scheme.
    pub const fn new(kind: StoreKind, member: &'static str) -> QuorumDriver {
        QuorumDriver { kind, member, hints: DriverHints { realm_kind: Some(StoreUrl::QUORUM), ..DriverHints::DEFAULT } }
    }

    /// The driver of `redlock://h1,h2,h3`, whose members are `redis://h1`, `redis://h2` and
    /// `redis://h3`.
    pub const fn redlock() -> QuorumDriver {
        const RECORDS: Faults = Faults::of(&[Fault::Crash, Fault::PowerLoss, Fault::MinorityLoss]);
        const TOKENS: Faults = Faults::of(&[
            Fault::Crash,
            Fault::PowerLoss,
            Fault::FailOver,
            Fault::MinorityLoss,
            Fault::ClockStep,
            Fault::Pause,
        ]);
        let kind = StoreKind {
            schemes: &["redlock"],
            example: "redlock://10.0.0.1,10.0.0.2,10.0.0.3",
            at_best: Guarantees::NONE
                .records_survive(RECORDS)
                .tokens_survive(TOKENS)
                .expiry(Expiry::Ttl(ClockKind::Wall))
                .waiting(WaitStyle::Polled)
                .offers(OFFERS),
            provided: "if every member persists every write, and none has a replica that can take over",
        };
        let mut driver = QuorumDriver::new(kind, "redis");
        driver.hints.selected_by = "prefix and database number";
        driver.hints.tls_parameter = Some("tls=true");
        driver
    }

    fn members(&self, url: &StoreUrl) -> Result<Vec<StoreUrl>> {
        let refused = |why: String| Err(Error::invalid_config(format!("invalid {}: URL: {why}", url.scheme())));
        if url.hosts().len() < Quorum::MIN_MEMBERS {
            return refused(format!("a quorum needs at least {} hosts to survive a failure", Quorum::MIN_MEMBERS));
        }
        for (at, host) in url.hosts().iter().enumerate() {
            if url.hosts()[..at].contains(host) {
                let port = host.1.map_or_else(String::new, |port| format!(":{port}"));
                return refused(format!("the host {}{port} is given twice", host.0));
            }
        }
        Ok((0..url.hosts().len()).map(|at| url.for_member(self.member, at, &Quorum::PARAMETERS)).collect())
    }
}

#[async_trait]
impl Driver for QuorumDriver {
    fn kind(&self) -> StoreKind {
        self.kind
    }

    fn hints(&self) -> DriverHints {
        self.hints
    }

    /// Each member's driver decides whether it uses credentials.
    fn takes_credentials(&self) -> bool {
        true
    }

    async fn open(&self, url: &StoreUrl, all: &Registry, clock: &Clock) -> Result<Arc<dyn LockStore>> {
        let members = self.members(&url.clone().with_must_exist(false))?;
        if url.must_exist() {
            require_any_used(all, &members, clock).await?;
        }
        all.open_quorum(open_hosts, url, members, clock, false).await
    }
}
