//! The store on kube-apiserver: client-go as a rival, configuration mistakes, damaged data, and its number of calls.

#![allow(clippy::unwrap_used, reason = "a test that cannot continue should panic")]

use std::process::Command;
use std::sync::LazyLock;
use std::time::{Duration, Instant};
use std::{env, fs};

use lock_cas::{Backend as _, PRUNING_PAGE_RECORDS, Update};
use lock_conformance::steps::{grant, name};
use lock_core::{Attempt, Claim, Clock, ErrorKind, LockStore as _, Locks, ReleaseOutcome, Result};
use lock_kubernetes::{KubernetesConfig, KubernetesStore};
use lock_testkit::fixture::{retry, unique_name};
use lock_testkit::{Kubernetes, Server as _, WAIT_TIMEOUT, eventually, until};
use serde_json::Value;

const ROLE: &str = include_str!("../../docs/deploy/kubernetes-role.yaml");
const VERBS: &str = "verbs: [get, create, update, watch, list, delete]";
const LONG: Duration = Duration::from_secs(600);

static CLUSTER: LazyLock<Kubernetes> = LazyLock::new(Kubernetes::start);

async fn open(url: &str) -> Result<KubernetesStore> {
    let config = KubernetesConfig::from_url(&format!("{url}&response_timeout=30s").parse()?)?;
    lock_kubernetes::connect(config, &Clock::system()).await
}

async fn deployed(namespace: &str) -> KubernetesStore {
    open(&CLUSTER.deploy(namespace, ROLE).0).await.unwrap()
}

fn claim() -> Claim {
    Claim::new(name("job"), LONG)
}

fn lease(namespace: &str) -> Value {
    serde_json::from_str(&CLUSTER.request("GET", &Kubernetes::lease_path(namespace, "job"), "").unwrap().1).unwrap()
}

fn patch(namespace: &str, patch: &str) {
    assert_eq!(CLUSTER.request("PATCH", &Kubernetes::lease_path(namespace, "job"), patch).unwrap().0, 200);
}

fn is_held_by_scheduler(namespace: &str) -> bool {
    let lease = lease(namespace);
    lease["spec"]["holderIdentity"]
        .as_str()
        .is_some_and(|holder| !holder.is_empty() && !holder.starts_with("leasehold-"))
}

async fn assert_refused(url: &str, kind: ErrorKind, expected: &str, secret: &str) {
    let error = open(url).await.unwrap_err();
    let text = error.to_string();
    assert_eq!(error.kind(), kind, "{text}");
    assert!(text.contains(expected) && !text.contains('\n'), "{text}");
    assert!(!format!("{error:?}").contains(secret), "{error:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn scheduler_waits_for_our_lock() {
    let locks = Locks::builder(deployed("ours").await).ttl(Duration::from_secs(9)).build();
    let guard = locks.lock("job").acquire().await.unwrap();
    let scheduler = CLUSTER.start_scheduler("ours", "job");
    // Its attempts are at least 500 ms apart, so these outlast the TTL and only renewals keep it out.
    until("the scheduler's attempts", || (scheduler.refusals() > 24).then_some(()));
    assert!(!is_held_by_scheduler("ours"));
    guard.release().await.unwrap();
    until("the scheduler's election", || is_held_by_scheduler("ours").then_some(()));
}

#[tokio::test(flavor = "multi_thread")]
async fn lock_waits_for_the_scheduler_until_it_dies() {
    let (url, _) = CLUSTER.deploy("theirs", ROLE);
    let scheduler = CLUSTER.start_scheduler("theirs", "job");
    until("the scheduler's election", || is_held_by_scheduler("theirs").then_some(()));
    let locks = Locks::new(open(&url).await.unwrap());
    // This outlasts its lease of 15 s, so only its renewals keep us out.
    assert!(tokio::time::timeout(Duration::from_secs(20), locks.lock("job").acquire()).await.is_err());
    assert!(is_held_by_scheduler("theirs"));
    drop(scheduler);
    // A new handle has observed nothing, and must rely on the server's clock.
    let fresh_tries = async {
        while let Attempt::Held(_) = open(&url).await.unwrap().request(&claim()).await.unwrap() {
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
    };
    tokio::time::timeout(WAIT_TIMEOUT, fresh_tries).await.unwrap();
}

#[tokio::test]
async fn takeover_voids_the_lease_despite_its_annotation() {
    let (store, first) = (deployed("takeover").await, claim());
    grant(&store, &first).await;
    patch("takeover", r#"{"spec": {"holderIdentity": "other"}, "metadata": {"labels": {"team": "a"}}}"#);
    assert!(matches!(store.request(&claim()).await.unwrap(), Attempt::Held(_)));
    patch("takeover", r#"{"spec": {"holderIdentity": ""}}"#);
    assert_eq!(store.release(&first, Duration::ZERO).await.unwrap(), ReleaseOutcome::NotHeld);
    grant(&store, &claim()).await;
    assert_eq!(lease("takeover")["metadata"]["labels"]["team"], "a");
}

#[tokio::test]
async fn missing_namespace_or_privilege_error_hides_secrets() {
    let missing = CLUSTER.admin_url("missing");
    assert_refused(&missing, ErrorKind::InvalidConfig, "\"missing\": it does not exist", "admin-token").await;
    let (url, token) = CLUSTER.deploy("read-only", &ROLE.replace(VERBS, "verbs: [get]"));
    assert_refused(&url, ErrorKind::Denied, "cannot create Leases", &token).await;
    assert_refused(&url.replace("//read-only", "//missing"), ErrorKind::Denied, "the namespace exists", &token).await;
}

#[tokio::test]
async fn unusable_kubeconfig_error_hides_secrets() {
    let (url, token) = CLUSTER.deploy("kubeconfig", ROLE);
    let file = KubernetesConfig::from_url(&url.parse().unwrap()).unwrap().kubeconfig.unwrap();
    let good = fs::read_to_string(&file).unwrap();
    let plugin =
        "exec: { apiVersion: client.authentication.k8s.io/v1, command: sh, args: [-c, 'echo s3cret; exit 3'] }";
    for (text, kind, expected) in [
        (good.replace(&token, "s3cret"), ErrorKind::Denied, "credentials were rejected"),
        (good.replace(&format!("token: {token}"), plugin), ErrorKind::Denied, "credential plugin"),
        (good.replace("current-context: test", "current-context: other"), ErrorKind::InvalidConfig, "other"),
        ("users: s3cret".to_owned(), ErrorKind::InvalidConfig, "not a valid kubeconfig"),
    ] {
        fs::write(&file, text).unwrap();
        assert_refused(&url, kind, expected, "s3cret").await;
    }
}

#[tokio::test]
async fn role_for_named_leases_without_watch_is_enough() {
    let role = ROLE.replace(VERBS, "verbs: [get, create, update]\n    resourceNames: [lh-realm, job]");
    let store = open(&CLUSTER.deploy("named", &role).0).await.unwrap();
    let holder = claim();
    grant(&store, &holder).await;
    let waiter = Claim::queueing(name("job"), LONG);
    assert!(matches!(store.request(&waiter).await.unwrap(), Attempt::Held(_)));
    store.release(&holder, Duration::ZERO).await.unwrap();
    grant(&store, &waiter).await;
    assert_eq!(store.request(&Claim::new(name("other"), LONG)).await.unwrap_err().kind(), ErrorKind::Denied);
    let version = store.backend().read("job").await.unwrap().stored.unwrap().version;
    assert_eq!(store.backend().changed("job", &version).await.unwrap_err().kind(), ErrorKind::Denied);
}

#[tokio::test(flavor = "multi_thread")]
async fn watch_of_an_unchanged_lease_works_after_a_restart() {
    let mut cluster = Kubernetes::start();
    let store = open(&cluster.deploy("restart", ROLE).0).await.unwrap();
    grant(&store, &claim()).await;
    let version = store.backend().read("job").await.unwrap().stored.unwrap().version;
    cluster.create_namespace("later");
    cluster.restart();
    let started = Instant::now();
    let watch = loop {
        let mut watch = store.backend().changed("job", &version);
        let Ok(ended) = tokio::time::timeout(Duration::from_secs(3), &mut watch).await else { break watch };
        let error = ended.expect_err("an unchanged Lease was reported as changed");
        assert!(started.elapsed() < WAIT_TIMEOUT, "{error}");
        tokio::time::sleep(Duration::from_millis(200)).await;
    };
    let label = r#"{"metadata": {"labels": {"team": "a"}}}"#;
    assert_eq!(cluster.request("PATCH", &Kubernetes::lease_path("restart", "job"), label).unwrap().0, 200);
    tokio::time::timeout(WAIT_TIMEOUT, watch).await.unwrap().unwrap();
}

#[tokio::test]
async fn unparsable_record_is_an_error_and_is_kept() {
    let store = deployed("damaged").await;
    grant(&store, &claim()).await;
    patch("damaged", r#"{"metadata": {"annotations": {"leasehold/record": "junk"}}}"#);
    assert_eq!(store.request(&claim()).await.unwrap_err().kind(), ErrorKind::Protocol);
    assert_eq!(lease("damaged")["metadata"]["annotations"]["leasehold/record"], "junk");
}

#[tokio::test]
async fn tokens_rise_after_a_lease_is_deleted_or_pruned() {
    let (store, mut last) = (deployed("deleted").await, 0);
    for is_pruned in [false, true, false] {
        let claim = claim();
        let token = grant(&store, &claim).await.number();
        assert!(token > last);
        last = token;
        assert_eq!(store.prune(Duration::ZERO).await.unwrap(), 0);
        if !is_pruned {
            assert_eq!(CLUSTER.request("DELETE", &Kubernetes::lease_path("deleted", "job"), "").unwrap().0, 200);
        }
        let outcome = store.release(&claim, Duration::ZERO).await.unwrap();
        assert_eq!(outcome == ReleaseOutcome::Held, is_pruned);
        assert_eq!(store.prune(Duration::ZERO).await.unwrap(), u64::from(is_pruned));
    }
}

#[tokio::test]
async fn lease_that_another_client_wrote_last_is_not_pruned() {
    let store = deployed("shared").await;
    let cycle = async || {
        let claim = claim();
        grant(&store, &claim).await;
        store.release(&claim, Duration::ZERO).await.unwrap();
    };
    cycle().await;
    patch("shared", r#"{"spec": {"holderIdentity": "other", "renewTime": "2026-01-02T03:04:05.000000Z"}}"#);
    patch("shared", r#"{"spec": {"holderIdentity": ""}}"#);
    assert_eq!(store.prune(Duration::ZERO).await.unwrap(), 0);

    cycle().await;
    // A label is no use of the Lease.
    patch("shared", r#"{"metadata": {"labels": {"team": "a"}}}"#);
    assert_eq!(store.prune(Duration::ZERO).await.unwrap(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn pruning_keeps_its_position_after_the_cursor_has_expired() {
    let mut cluster = Kubernetes::start();
    let store = open(&cluster.deploy("expired", ROLE).0).await.unwrap();
    let backend = store.backend();
    let filler = Update::new(String::new());
    for number in 0..PRUNING_PAGE_RECORDS {
        backend.write(&format!("a-{number}"), None, &filler).await.unwrap().unwrap();
    }
    let cursor = backend.pruning_page(None, LONG).await.unwrap().next;
    assert!(cursor.is_some());
    grant(&store, &claim()).await;
    let (_, newest) = cluster.request("GET", &Kubernetes::lease_path("expired", "job"), "").unwrap();
    cluster.compact(serde_json::from_str::<Value>(&newest).unwrap()["metadata"]["resourceVersion"].as_str().unwrap());

    // A server that is starting can refuse access.
    eventually("the server's start", async || backend.keys().await).await;
    let expired = backend.list_page(cursor.clone()).await.unwrap_err();
    assert!(expired.to_string().contains("410"), "{expired}");
    let page = retry(|| backend.pruning_page(cursor.clone(), LONG)).await;
    assert_eq!(Vec::from_iter(page.records.keys()), ["job", "lh-realm"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn pruning_recovers_from_an_invalid_position() {
    let store = open(&(CLUSTER.deploy("position", ROLE).0 + "&prune_after=1s")).await.unwrap();
    let position = Update::new(r#"{"leasehold":1,"write":1,"cursor":"junk"}"#.to_owned());
    store.backend().write("lh-prune", None, &position).await.unwrap().unwrap();
    let locks = Locks::new(store);
    locks.lock("job").run(async |_| ()).await.unwrap();
    eventually("the old name to be pruned", async || {
        locks.lock(unique_name("order")).run(async |_| ()).await.unwrap();
        lease("position")["reason"] == "NotFound"
    })
    .await;
}

#[tokio::test]
async fn uncontended_cycle_costs_two_reads_and_two_writes() {
    const PRIORITY_CHECK_INTERVAL: Duration = Duration::from_millis(250);
    // On a dedicated server, only this store calls as a service account.
    let cluster = Kubernetes::start();
    let calls = || -> u32 {
        let (_, metrics) = cluster.request("GET", "/metrics", "").unwrap();
        let counter = r#"apiserver_flowcontrol_dispatched_requests_total{flow_schema="service-accounts""#;
        metrics.lines().find(|line| line.starts_with(counter)).unwrap().rsplit(' ').next().unwrap().parse().unwrap()
    };
    let locks = Locks::builder(open(&cluster.deploy("calls", ROLE).0).await.unwrap()).ttl(LONG).build();
    let started = Instant::now();
    locks.lock("job").run(async |_| ()).await.unwrap();
    let before = calls();
    locks.lock("job").run(async |_| ()).await.unwrap();
    let elapsed = started.elapsed();

    // A grant also reads the priority record, but only if its last check is older than the interval.
    let priority_reads = u32::from(elapsed >= PRIORITY_CHECK_INTERVAL);
    let cost = calls() - before;
    assert!((4..=4 + priority_reads).contains(&cost), "{cost} calls in {elapsed:?}");
}

/// The test runs itself again in a private mount namespace that has the files and variables of a pod.
#[tokio::test]
async fn pod_uses_its_service_account() {
    if env::var_os("LEASEHOLD_TEST_POD").is_some() {
        let mut config = KubernetesConfig::new("pod");
        config.response_timeout = Duration::from_secs(30);
        grant(&lock_kubernetes::connect(config, &Clock::system()).await.unwrap(), &claim()).await;
        return;
    }
    let (_, token) = CLUSTER.deploy("pod", ROLE);
    let script = r#"set -e; mount -t tmpfs tmpfs /var/run; at=/var/run/secrets/kubernetes.io/serviceaccount; mkdir -p $at
        cp "$1" $at/ca.crt; printf %s "$2" >$at/token; printf pod >$at/namespace
        exec "$0" --exact pod_uses_its_service_account"#;
    let mut pod = Command::new("unshare");
    pod.args(["--map-root-user", "--mount", "sh", "-c", script]).arg(env::current_exe().unwrap());
    pod.arg(CLUSTER.ca()).arg(token).env_remove("KUBECONFIG").envs([("LEASEHOLD_TEST_POD", "1"), ("HOME", "/var/run")]);
    pod.env("KUBERNETES_SERVICE_HOST", "127.0.0.1").env("KUBERNETES_SERVICE_PORT", CLUSTER.ports()[0].to_string());
    let output = pod.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    assert!(lease("pod")["spec"]["holderIdentity"].as_str().unwrap().starts_with("leasehold-"));
}

#[tokio::test]
async fn listing_continues_after_a_full_page() {
    let store = deployed("paged").await;
    // Queue records, which a listing does not decode.
    let filler = Update::new(String::new());
    for number in 0..500 {
        store.backend().write(&format!("lh-queue.{number}"), None, &filler).await.unwrap().unwrap();
    }
    for text in ["a", "z"] {
        grant(&store, &Claim::new(name(text), LONG)).await;
    }
    assert_eq!(store.list_all(LONG).await.unwrap().locks.len(), 2);
    assert!(store.backend().keys().await.unwrap().contains(&"z".to_owned()));
}
