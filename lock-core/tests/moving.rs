//! Processes on the old store, on both and on the new one, and what they leave for each other.

mod either_store;
mod late_calls;

use std::sync::Arc;
use std::time::Duration;

use lock_core::internal::moving_locks;
use lock_core::testing::{Call, Disturbance, Faulty};
use lock_core::{
    BreakMode, CarryOver, Clock, Config, ErrorKind, Fence, FencingToken, LockName, LockStore, Locks, LossReason,
    MemoryDriver, MemoryStore, Registry, Sequencer, Severity, Space,
};
use tokio::time::{sleep, timeout};

const TTL: Duration = Locks::DEFAULT_TTL;

/// One process of each deployment.
struct Fleet {
    stores: [MemoryStore; 2],
    old: Locks,
    both: Locks,
    new: Locks,
}

fn moving(old: &MemoryStore, new: &MemoryStore) -> Locks {
    moving_locks(Arc::new(old.clone()), Arc::new(new.clone())).build()
}

impl Fleet {
    fn of(old: MemoryStore, new: MemoryStore) -> Fleet {
        let both = moving(&old, &new);
        Fleet { stores: [old.clone(), new.clone()], old: Locks::new(old), both, new: Locks::new(new) }
    }

    fn plain() -> Fleet {
        Fleet::of(MemoryStore::new(), MemoryStore::new())
    }

    /// Every pair of a store with TTLs, one with sessions, and one without a queue.
    fn all() -> impl Iterator<Item = Fleet> {
        let kinds: [fn() -> MemoryStore; 3] =
            [MemoryStore::new, || MemoryStore::with_sessions(Clock::system()), || MemoryStore::new().without_queue()];
        kinds.into_iter().flat_map(move |old| kinds.map(|new| Fleet::of(old(), new())))
    }
}

async fn runs(locks: &Locks, period: &str) -> bool {
    let job = locks.lock("job").once_for(period);
    job.run_once(async |_| Ok::<_, ()>(())).await.unwrap().into_option().is_some()
}

async fn token(locks: &Locks) -> FencingToken {
    locks.lock("ledger").run(async |guard| guard.token_if_any().cloned().unwrap()).await.unwrap()
}

async fn has_backlog(locks: &Locks) -> bool {
    let findings = locks.diagnose().await.unwrap();
    findings.iter().find(|finding| finding.code == "carry-over").unwrap().severity != Severity::Info
}

#[tokio::test(start_paused = true)]
async fn adjacent_deployments_exclude_each_other() {
    for Fleet { old, both, new, .. } in Fleet::all() {
        for (first, second) in [(&old, &both), (&both, &old), (&both, &new), (&new, &both)] {
            let reader = first.rw_lock("data").read().await.unwrap();
            second.rw_lock("data").try_read().await.unwrap().unwrap().release().await.unwrap();
            assert!(second.rw_lock("data").try_write().await.unwrap().is_none());
            let writer = tokio::spawn(second.rw_lock("data").write());
            let permits = [first.semaphore("pool", 2).acquire().await, second.semaphore("pool", 2).acquire().await];
            // Both leases and the wait outlast several renewals.
            sleep(TTL * 3).await;
            assert!(!writer.is_finished());
            for locks in [first, second] {
                assert!(locks.semaphore("pool", 2).try_acquire().await.unwrap().is_none());
            }
            reader.release().await.unwrap();
            writer.await.unwrap().unwrap().release().await.unwrap();
            for permit in permits {
                permit.unwrap().release().await.unwrap();
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn wait_for_the_new_store_leaves_nothing_in_the_old_one() {
    for Fleet { old, both, new, .. } in Fleet::all() {
        let holder = new.lock("job").acquire().await.unwrap();
        assert!(both.lock("job").try_acquire().await.unwrap().is_none());
        assert_eq!(old.inspect("job").await.unwrap(), []);

        let waiter = tokio::spawn(both.lock("job").acquire());
        sleep(TTL).await;
        let shown: Vec<_> = both.inspect("job").await.unwrap().iter().map(|by| by.holder).collect();
        assert_eq!(shown, [Some(holder.holder())], "a waiter is shown as a holder");
        waiter.abort();
        assert!(waiter.await.is_err());
        both.close().await;
        assert_eq!(old.inspect("job").await.unwrap(), []);
        assert_eq!(new.waiters_in(Space::Locks, "job").await.unwrap(), []);
    }
}

#[tokio::test(start_paused = true)]
async fn loss_in_either_store_ends_the_lease_and_frees_the_other() {
    for Fleet { old, both, new, .. } in Fleet::all() {
        for (broken, other) in [(&old, &new), (&new, &old)] {
            let guard = both.lock("job").acquire().await.unwrap();
            let seen = broken.inspect("job").await.unwrap().remove(0);
            broken.break_lock("job", &seen, BreakMode::Now).await.unwrap().unwrap();
            assert_eq!(timeout(TTL / 2, guard.lost()).await, Ok(LossReason::NotHeld));
            assert_eq!(guard.release().await.unwrap_err().kind(), ErrorKind::Lost);
            assert_eq!(other.inspect("job").await.unwrap(), []);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn faults_between_the_two_grants_leave_no_lease() {
    let late = Duration::from_secs(1);
    for fault in [Disturbance::Fail, Disturbance::FailApplied, Disturbance::LoseReply, Disturbance::ApplyLate(late)] {
        for side in [0, 1] {
            let stores = [(); 2].map(|()| Faulty::new(Arc::new(MemoryStore::new())));
            let both = moving_locks(stores[0].clone(), stores[1].clone()).build();
            stores[side].script(Call::Request, [fault]);
            assert!(both.lock("job").try_acquire().await.is_err());
            sleep(TTL / 3).await;
            assert_eq!(both.inspect("job").await.unwrap(), [], "{fault:?} in store {side}");

            stores[side].script(Call::Request, [fault, fault]);
            let guard = both.lock("job").acquire().await.unwrap();
            sleep(TTL * 2).await;
            for store in &stores {
                let holders = store.inspect(guard.name(), Space::Locks).await.unwrap();
                assert_eq!(holders[0].holder, Some(guard.holder()), "{fault:?} in store {side}");
            }
            guard.release().await.unwrap();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn moves_in_opposite_directions_do_not_deadlock() {
    let Fleet { stores: [a, b], old, both: forward, new } = Fleet::plain();
    let back = moving(&b, &a);
    let holders = [old.lock("job").acquire().await.unwrap(), new.lock("job").acquire().await.unwrap()];
    let waiters = [&forward, &back].map(|locks| tokio::spawn(locks.lock("job").run_owned(|_| sleep(TTL))));
    sleep(TTL).await;
    // Each waiter now gets its first store.
    drop(holders);
    for waiter in waiters {
        timeout(TTL * 4, waiter).await.expect("deadlock").unwrap().unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn upgrade_that_one_store_refuses_changes_neither() {
    let Fleet { old, both, new, .. } = Fleet::plain();
    let mut reader = both.rw_lock("data").read().await.unwrap();
    for single in [&old, &new] {
        let other = single.rw_lock("data").read().await.unwrap();
        reader = reader.try_upgrade().await.unwrap().unwrap_err();
        other.release().await.unwrap();
        for locks in [&old, &new] {
            locks.rw_lock("data").try_read().await.unwrap().unwrap().release().await.unwrap();
        }
    }
    let writer = reader.try_upgrade().await.unwrap().unwrap();
    for locks in [&old, &new] {
        assert!(locks.rw_lock("data").try_read().await.unwrap().is_none());
    }
    writer.downgrade().await.unwrap().release().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn leader_and_its_value_are_visible_from_every_deployment() {
    let Fleet { old, both, new, .. } = Fleet::plain();
    for (leads, sees) in [(&old, &both), (&both, &old), (&both, &new), (&new, &both)] {
        let leader = leads.election("scheduler").campaign("first").await.unwrap();
        let standby = tokio::spawn(sees.election("scheduler").campaign("standby"));
        leader.proclaim("second").await.unwrap();
        sleep(TTL).await;
        assert_eq!(sees.election("scheduler").leader().await.unwrap().unwrap().value.unwrap(), b"second");
        leader.resign().await.unwrap();
        standby.await.unwrap().unwrap().resign().await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn no_period_runs_twice_in_either_direction() {
    let Fleet { old, both, new, .. } = Fleet::plain();
    let order = [&old, &both, &new, &both, &old];
    for (step, locks) in order.into_iter().enumerate() {
        assert!(runs(locks, &step.to_string()).await);
        for earlier in 0..=step {
            assert!(!runs(locks, &earlier.to_string()).await, "period {earlier} ran again in step {step}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn only_carry_over_copies_untouched_names() {
    let registry = Registry::new().with(MemoryDriver);
    let (old, new) = (registry.connect("memory:old").await.unwrap(), registry.connect("memory:new").await.unwrap());
    let connect = || registry.connect("memory:new").move_from("memory:old");
    let hold = Duration::from_secs(3600);
    assert!(runs(&old, "monday").await);
    old.lock("report").hold_at_least(hold).run(async |_| ()).await.unwrap();

    assert!(has_backlog(&connect().existing().await.unwrap()).await);
    assert_eq!(new.runs("job").await.unwrap(), [], "a read-only connection copied records");

    connect().await.unwrap().close().await;
    assert_eq!(new.runs("job").await.unwrap(), [], "connecting or closing copied records");

    let both = connect().await.unwrap();
    assert_eq!(both.carry_over(CarryOver::new().prefix("other")).await.unwrap().copied, 0);
    assert_eq!(both.carry_over(CarryOver::new()).await.unwrap().copied, 2);
    assert!(!has_backlog(&both).await && !runs(&new, "monday").await);
    assert!(new.lock("report").try_acquire().await.unwrap().is_none());

    let holder = old.lock("straggler").acquire().await.unwrap();
    assert!(has_backlog(&both).await);
    holder.release().await.unwrap();
    assert!(runs(&old, "tuesday").await);
    assert!(both.carry_over(CarryOver::new()).await.unwrap().is_complete());
    assert!(!runs(&new, "tuesday").await);
    sleep(hold + Duration::from_secs(1)).await;
    assert!(new.lock("report").try_acquire().await.unwrap().is_some());
}

#[tokio::test(start_paused = true)]
async fn hold_of_a_permit_is_copied_once_and_broken_in_both_stores() {
    let Fleet { stores: [a, b], old, both, new } = Fleet::plain();
    old.semaphore("pool", 3).hold_at_least(TTL * 10).acquire().await.unwrap().release().await.unwrap();
    let copiers = [(); 3].map(|()| {
        let locks = moving(&a, &b);
        tokio::spawn(async move { locks.carry_over(CarryOver::new()).await })
    });
    for copier in copiers {
        assert!(copier.await.unwrap().unwrap().is_complete());
    }
    let blocked = async |locks: &Locks| locks.inspect_in(Space::Permits, "pool").await.unwrap();
    assert_eq!([blocked(&old).await.len(), blocked(&both).await.len(), blocked(&new).await.len()], [1; 3]);
    both.break_lock("pool", &blocked(&both).await[0], BreakMode::Now).await.unwrap().unwrap();
    assert_eq!(blocked(&both).await, []);
}

#[tokio::test(start_paused = true)]
async fn slowly_copied_hold_does_not_prevent_going_back() {
    let Fleet { stores: [a, b], old, both, new } = Fleet::plain();
    old.lock("report").hold_at_least(TTL * 10).acquire().await.unwrap().release().await.unwrap();
    // Some stores test their server before the first grant.
    let slow = Faulty::new(Arc::new(b));
    slow.always(Call::Request, Disturbance::Delay(Duration::from_secs(3)));
    let copier = moving_locks(Arc::new(a), slow).build();
    assert!(copier.carry_over(CarryOver::new()).await.unwrap().is_complete());

    let remaining = async |locks: &Locks| locks.inspect("report").await.unwrap()[0].remaining;
    assert!(remaining(&new).await >= remaining(&old).await);
    let report = both.carry_over(CarryOver::new().back()).await.unwrap();
    assert!(report.is_complete(), "{report:?}");
}

#[tokio::test]
async fn fence_adopts_the_new_realm_without_admitting_a_stale_write() {
    let (Fleet { old, both, new, .. }, directory) = (Fleet::plain(), tempfile::tempdir().unwrap());
    let name = LockName::new("ledger").unwrap();
    let mut fences = vec![Fence::in_memory()];
    if cfg!(unix) {
        fences.push(Fence::open(directory.path().join("fence")).unwrap());
    }
    for fence in fences {
        let mut stale = Vec::new();
        let steps = [&old, &both, &old, &both, &both, &new, &both, &new, &both, &both, &old, &both];
        for (step, locks) in steps.into_iter().enumerate() {
            // This holder is paused before its first write.
            stale.push(token(locks).await);
            let current = token(locks).await;
            drop(fence.enter(&name, &current).await.unwrap());
            match step {
                3 => fence.adopt(&new.realm()).unwrap(),
                8 => fence.adopt(&old.realm()).unwrap(),
                _ => {}
            }
            for token in &stale {
                assert_eq!(fence.enter(&name, token).await.unwrap_err().kind(), ErrorKind::Fenced, "step {step}");
            }
            stale.push(current);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn lease_that_was_extended_in_one_store_is_pending() {
    let Fleet { old, both, .. } = Fleet::plain();
    let holder = both.lock("deploy").fixed().acquire().await.unwrap().detach().unwrap();
    assert!(both.carry_over(CarryOver::new()).await.unwrap().is_complete());

    old.extend_holder("deploy", holder, TTL * 100).await.unwrap();
    let report = both.carry_over(CarryOver::new()).await.unwrap();
    assert!(report.pending.len() == 1 && has_backlog(&both).await, "{report:?}");
    assert!(both.carry_over(CarryOver::new().back()).await.unwrap().is_complete());

    both.extend_holder("deploy", holder, TTL * 100).await.unwrap();
    assert!(both.carry_over(CarryOver::new()).await.unwrap().is_complete());
}

#[tokio::test(start_paused = true)]
async fn renewed_leases_do_not_delay_a_carry_over() {
    for Fleet { both, new, .. } in Fleet::all() {
        let _leader = both.election("scheduler").campaign("first").await.unwrap();
        let _other_service = new.lock("other").acquire().await.unwrap();
        for _ in 0..5 {
            sleep(TTL / 7).await;
            let report = both.carry_over(CarryOver::new()).await.unwrap();
            assert!(report.is_complete(), "{report:?}");
        }
        assert_eq!(both.carry_over(CarryOver::new().back()).await.unwrap().pending.len(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn record_that_one_store_deleted_stays_deleted() {
    let Fleet { old, both, new, .. } = Fleet::plain();
    // More periods than records and deletions are remembered.
    for period in (0..150).map(|number| number.to_string()) {
        assert!(runs(&both, &period).await);
        sleep(Duration::from_secs(1)).await;
    }
    for (period, clears) in [("149", &old), ("148", &new), ("147", &both)] {
        assert!(clears.clear_run("job", period).await.unwrap());
        for locks in [&both, &old, &new] {
            assert!(locks.runs("job").await.unwrap().iter().all(|run| run.period != period), "{period} came back");
        }
        assert!(runs(&both, period).await && !runs(&new, period).await && !runs(&old, period).await);
    }
}

#[tokio::test(start_paused = true)]
async fn clear_that_one_store_misses_is_completed() {
    let stores = [(); 2].map(|()| Faulty::new(Arc::new(MemoryStore::new())));
    let both = moving_locks(stores[0].clone(), stores[1].clone()).build();
    assert!(runs(&both, "monday").await);
    stores[1].script(Call::ReplaceRuns, [Disturbance::Fail]);
    assert!(both.clear_run("job", "monday").await.unwrap());
    for store in stores {
        assert_eq!(Locks::builder_of(store).build().runs("job").await.unwrap(), []);
    }
}

#[tokio::test(start_paused = true)]
async fn mark_that_one_store_removed_stays_removed_and_leaves_no_text() {
    let Fleet { old, both, new, .. } = Fleet::plain();
    let is_told = async |locks: &Locks| {
        locks.lock("ledger").detect_abandonment().run(async |guard| guard.abandoned_by().is_some()).await.unwrap()
    };
    for repairs in [&old, &new] {
        both.lock("ledger").detect_abandonment().run(async |guard| guard.mark_abandoned()).await.unwrap();
        assert!(is_told(repairs).await);
        assert!(both.carry_over(CarryOver::new()).await.unwrap().is_complete());
        assert_eq!([is_told(&new).await, is_told(&old).await, is_told(&both).await], [false; 3]);
    }
    // Pruning uses the real time of day, and each write may have been stamped a millisecond ahead of it.
    std::thread::sleep(Duration::from_millis(100));
    both.prune_runs(Duration::ZERO).await.unwrap();
    assert_eq!(both.list_all().await.unwrap().records.unwrap(), []);
}

#[tokio::test(start_paused = true)]
async fn holder_that_does_no_work_leaves_the_previous_mark_to_be_cleared() {
    let Fleet { both, .. } = Fleet::plain();
    both.lock("ledger").detect_abandonment().run(async |guard| guard.mark_abandoned()).await.unwrap();
    let refused = lock_core::internal::keep_previous_mark(both.lock("ledger")).acquire().await.unwrap();
    assert!(refused.abandoned_by().is_some() && both.clear_abandoned("ledger").await.unwrap());
    refused.waive_hold();
    refused.release().await.unwrap();
    assert_eq!(both.abandoned_by("ledger").await.unwrap(), None);
}

#[tokio::test]
async fn sequencer_carries_both_tokens() {
    let Fleet { old, both, new, .. } = Fleet::plain();
    let guard = both.lock("a.b+c").acquire().await.unwrap();
    let token = guard.token_if_any().cloned().unwrap();
    let sent = Sequencer::new(guard.name().clone(), token.clone(), guard.holder()).to_string();
    let received: Sequencer = sent.parse().unwrap();
    assert_eq!((received.token().realm(), received.name()), (&old.realm(), guard.name()));
    assert_eq!(received.token().in_new_store().unwrap().realm(), &new.realm());
    assert_eq!(token.to_string(), format!("x.{}.{}", token.number(), old.realm()));
    for locks in [&old, &both, &new] {
        assert!(locks.check(&received).await.unwrap());
    }
    guard.release().await.unwrap();
    assert!(!both.check(&received).await.unwrap());
}

#[tokio::test]
async fn same_store_on_both_sides_is_refused_by_its_realm() {
    let registry = Registry::new().with(MemoryDriver);
    let refusal = registry.connect("memory:same").move_from("memory:s%61me").await.unwrap_err();
    assert!(refusal.kind() == ErrorKind::InvalidConfig && refusal.to_string().contains("realm"), "{refusal}");
}

#[tokio::test]
async fn quorum_member_on_both_sides_is_refused() {
    let text = r#"
        [locks.grow]
        members = ["memory:g1", "memory:g2", "memory:g3"]
        move-from = "memory:g1"
        [locks.shrink]
        url = "memory:s1"
        move-from = { members = ["memory:s1", "memory:s2", "memory:s3"] }
        [locks.replace]
        members = ["memory:r1", "memory:r2", "memory:r4"]
        move-from = { members = ["memory:r1", "memory:r2", "memory:r3"] }
    "#;
    let (config, registry) = (toml::from_str::<Config>(text).unwrap(), Registry::new().with(MemoryDriver));
    for profile in ["grow", "shrink", "replace"] {
        let refusal = config.connect(&registry, profile).unwrap().await.expect_err(profile);
        assert_eq!(refusal.kind(), ErrorKind::InvalidConfig, "{profile}: {refusal}");
        assert!(refusal.to_string().contains("both have the realm"), "{profile}: {refusal}");
    }
}

#[tokio::test]
async fn profile_names_the_old_store_and_the_members_of_a_quorum() {
    let text = r#"
        [locks.a]
        members = ["memory:m1", { url = "memory:m2" }, "memory:m3"]
        url = "quorum:?longest_ttl=5m"
        move-from = "memory:before"
    "#;
    let (config, registry) = (toml::from_str::<Config>(text).unwrap(), Registry::new().with(MemoryDriver));
    let config: Config = toml::from_str(&toml::to_string(&config.reveal()).unwrap()).unwrap();
    let locks = config.connect(&registry, "a").unwrap().await.unwrap();
    let guard = locks.lock("job").ttl(Duration::from_secs(200)).acquire().await.unwrap();
    for url in ["memory:before", "memory:m1", "memory:m2"] {
        let holders = registry.connect(url).await.unwrap().inspect("job").await.unwrap();
        assert_eq!(holders[0].holder, Some(guard.holder()), "{url}");
    }
}

#[tokio::test]
async fn mistakes_in_nested_stores_are_explained_without_secrets() {
    let registry = Registry::new().with(MemoryDriver);
    for (keys, expected) in [
        (r#"members = "redis://:S3cret@a""#, "must be a list"),
        (r#"members = ["memory:a", "memory:b"]"#, "at least 3"),
        (r#"members = ["memory:a", "memory:b", "memroy://:S3cret@c"]"#, "did you mean memory"),
        (r#"members = ["memory:a", { url-env = "LEASEHOLD_UNSET" }, "memory:c"]"#, "member 2: "),
        ("url = \"redis://:S3cret@a\"\nmembers = [\"memory:\"]", "both `members` and"),
        ("url = \"memory:\"\nmove-from = { url = \"redis://:S3cret@a\", ttl = \"1s\" }", "`ttl` belongs"),
        ("url = \"memory:\"\nmove-from = \"redis://:S3cret@a\"", "unknown store redis"),
    ] {
        let refusal = match toml::from_str::<Config>(&format!("[locks.a]\n{keys}")) {
            Err(error) => error.message().to_owned(),
            Ok(config) => {
                let error = async { config.connect(&registry, "a")?.await }.await.unwrap_err();
                format!("{error} {config:?} {}", toml::to_string(&config).unwrap())
            }
        };
        assert!(refusal.contains(expected) && !refusal.contains("S3cret"), "{refusal}");
    }
}

#[tokio::test(start_paused = true)]
async fn gate_opens_for_holders_with_any_ttl_and_phase() {
    for ttl in [TTL / 10, TTL * 3, TTL * 20] {
        for Fleet { both, .. } in Fleet::all() {
            let _first = both.lock("first").ttl(ttl).acquire().await.unwrap();
            sleep(ttl / 6).await;
            let _second = both.lock("second").ttl(ttl).acquire().await.unwrap();
            for options in [CarryOver::new(), CarryOver::new().back()].iter().cycle().take(6) {
                sleep(ttl / 13).await;
                let report = both.carry_over(options.clone()).await.unwrap();
                assert!(report.is_complete(), "{ttl:?}: {report:?}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn move_with_injected_faults_can_be_carried_over() {
    let registry = Registry::new().with(MemoryDriver);
    let old = registry.connect("memory:faulty-old").await.unwrap();
    assert!(runs(&old, "monday").await);
    let (both, _faults) = registry.connect("memory:faulty-new").move_from("memory:faulty-old").faulty().await.unwrap();
    assert_eq!(both.carry_over(CarryOver::new()).await.unwrap().copied, 1);
}

#[tokio::test(start_paused = true)]
async fn lease_whose_session_ends_during_a_renewal_is_not_reported_as_broken() {
    let (clock, suspender) = Clock::for_tests();
    let both = moving(&MemoryStore::new(), &MemoryStore::with_sessions(clock));
    let guard = both.lock("job").acquire().await.unwrap();
    suspender.suspend(TTL);
    assert_eq!(guard.renew().await.unwrap_err().loss(), Some(LossReason::SessionEnded));
}

#[tokio::test(start_paused = true)]
async fn read_only_pass_advises_waiting_only_for_what_cannot_be_copied() {
    let Fleet { old, both, .. } = Fleet::plain();
    old.lock("hold").hold_at_least(TTL * 40).acquire().await.unwrap().release().await.unwrap();
    let _guard = old.lock("lease").acquire().await.unwrap();
    let pending = both.carry_over(CarryOver::new().read_only()).await.unwrap().pending;
    let remedies: Vec<_> = pending.iter().filter_map(|(_, why)| why.rsplit("; ").next()).collect();
    assert_eq!(remedies, ["a move that is not read-only copies it", "wait for it to end"]);
    let report = both.carry_over(CarryOver::new()).await.unwrap();
    assert_eq!((report.copied, report.pending.len()), (1, 1));
}

#[tokio::test(start_paused = true)]
async fn free_locks_do_not_wait_for_the_renewal_of_a_session() {
    for is_old in [true, false] {
        let slow = Faulty::new(Arc::new(MemoryStore::with_sessions(Clock::system())));
        slow.always(Call::Renew, Disturbance::Delay(Duration::from_secs(2)));
        let plain = Arc::new(MemoryStore::new());
        let locks = if is_old { moving_locks(slow.clone(), plain) } else { moving_locks(plain, slow.clone()) }.build();
        let started = tokio::time::Instant::now();
        for number in 0..600 {
            let asked = tokio::time::Instant::now();
            locks.lock(number.to_string()).run(async |_| ()).await.unwrap();
            assert_eq!(asked.elapsed(), Duration::ZERO, "lock {number}");
            sleep(Duration::from_millis(100)).await;
        }
        // A request to the new store can also begin a renewal of the old lease, which it drops.
        if !is_old {
            let due = started.elapsed().div_duration_f64(TTL / 3) as usize;
            assert!((1..=due).contains(&slow.calls(Call::Renew)), "{} renewals", slow.calls(Call::Renew));
        }
    }
}
