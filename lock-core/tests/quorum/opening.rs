//! Which members a quorum accepts, and its guarantees.

use crate::quorum::*;

#[tokio::test]
async fn members_must_be_distinct_with_individual_ttls() {
    let memory = || Arc::new(MemoryStore::new()) as Arc<dyn LockStore>;
    let (one, two) = (memory(), memory());
    for (members, says) in [
        (vec![], "needs at least one member"),
        (vec![one.clone(), two.clone(), one.clone()], "the same store"),
        (vec![one, two, Arc::new(MemoryStore::with_sessions(Clock::system()))], "individual TTLs"),
    ] {
        let error = refusal(members).await;
        assert_eq!(error.kind(), ErrorKind::InvalidConfig);
        assert!(error.to_string().contains(says), "{error}");
    }
}

#[tokio::test]
async fn realm_ignores_member_order() {
    let stores: Vec<_> = (0..3).map(|_| MemoryStore::new()).collect();
    let quorum = |order: [usize; 3]| {
        let members = order.map(|at| Arc::new(stores[at].clone()) as Arc<dyn LockStore>);
        async move { Quorum::open(members).await.unwrap() }
    };
    let realm = quorum([0, 1, 2]).await.realm();
    assert_eq!(quorum([2, 0, 1]).await.realm(), realm);
    assert!(realm.as_str().starts_with("quorum:"), "{realm}");
    stores[1].forget();
    assert_ne!(quorum([0, 1, 2]).await.realm(), realm, "the realm is unchanged although a member lost its data");
}

#[tokio::test]
async fn guarantees_are_the_intersection_plus_minority_loss() {
    let crash = Faults::from(Fault::Crash);
    let durable = crash | Fault::PowerLoss.into();
    let limits = LeaseLimits::NONE.longest_ttl(Quorum::DEFAULT_LONGEST_TTL);
    let ttl = |clock| Guarantees::NONE.expiry(Expiry::Ttl(clock)).limits(limits);
    let strong = ttl(ClockKind::BootTime).records_survive(durable).tokens_survive(durable).waiting(WaitStyle::Queued);
    let weak = ttl(ClockKind::Wall).records_survive(crash).tokens_survive(crash);
    let of = async |members: &[Guarantees]| {
        let members = members
            .iter()
            .map(|promised| Arc::new(WithGuarantees::new(MemoryStore::new(), *promised)) as Arc<dyn LockStore>);
        Quorum::open(members).await.unwrap().guarantees()
    };
    let minority = Faults::from(Fault::MinorityLoss);
    let all_strong = ttl(ClockKind::BootTime).records_survive(durable | minority).tokens_survive(durable | minority);
    assert_eq!(of(&[strong; 3]).await, all_strong);
    assert_eq!(
        of(&[strong, strong, weak]).await,
        ttl(ClockKind::Wall).records_survive(crash | minority).tokens_survive(crash | minority)
    );
    // A quorum of two cannot lose a member.
    assert_eq!(of(&[strong; 2]).await, ttl(ClockKind::BootTime).records_survive(durable).tokens_survive(durable));
    // This member raises no tokens.
    let silent = ttl(ClockKind::Wall).tokens_survive(durable);
    assert_eq!(of(&[strong, strong, silent]).await.tokens_survive, None);
    let members =
        [silent; 3].map(|promised| Arc::new(WithGuarantees::new(MemoryStore::new(), promised)) as Arc<dyn LockStore>);
    let quorum = Quorum::open(members).await.unwrap();
    assert_eq!(granted(&quorum, &claim()).await.token, None);
}

#[tokio::test]
async fn url_opens_a_member_for_each_host() {
    let kind = StoreKind { schemes: &["quorum"], ..Driver::kind(&QuorumDriver::redlock()) };
    let registry = Registry::new().with(Members).with(QuorumDriver::new(kind, "member")).with(QuorumDriver::redlock());
    let url = "quorum://me:hunter2@a,b:7,c/7?key=1&longest_ttl=20s&member_timeout=1s";
    let locks = registry.connect(url).ttl(10 * SECOND).await.unwrap();
    assert!(locks.guarantees().records_survive.contains(Fault::MinorityLoss.into()));
    locks.lock("job").acquire().await.unwrap().release().await.unwrap();
    let one_is_down = registry.connect("quorum://me:hunter2@a,b,down/7?key=1").await.unwrap();
    one_is_down.lock("job").acquire().await.unwrap().release().await.unwrap();
    let error = locks.lock("job").ttl(21 * SECOND).acquire().await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidConfig);
    for (url, says) in [
        ("quorum://me:hunter2@a,b/7?key=1", "at least 3 hosts"),
        ("quorum://me:hunter2@a,b,a/7?key=1", "given twice"),
        (
            "quorum://me:hunter2@a,down,down:7/7?key=1",
            "1 of 3 members responded, 2 required: member 2 (member://me:***@down/7?key=1): it is down",
        ),
        ("quorum://me:hunter2@a,b,c/7?key=1&tpyo=2", "tpyo"),
        ("redlock://a,b,c", "redis:"),
    ] {
        let error = registry.connect(url).await.unwrap_err();
        assert!(error.to_string().contains(says) && !error.to_string().contains("hunter2"), "{error}");
    }
}
