//! This store and `consul lock`, which uses Go's `api.Lock` and `api.Semaphore`, exclude each other.

use std::path::Path;
use std::process::{Command, Stdio};

use lock_core::Space;
use lock_testkit::{Consul, Process, until};

use crate::child::lock_with;
use crate::fixture::{keys, locks, secs, shared_server, unique_name, value};

/// Builds a `consul lock` command whose child creates the file `inside`, and exits once the file `go` exists.
fn consul_lock(consul: &Consul, options: &[&str], name: &str, inside: &Path, go: &Path) -> Command {
    let script = format!("touch {}; while [ ! -e {} ]; do sleep 0.01; done", inside.display(), go.display());
    let mut command = consul.command("lock");
    command.args(options).args([name, &script]);
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    command
}

#[tokio::test(flavor = "multi_thread")]
async fn consul_lock_and_leasehold_exclude_each_other() {
    let (consul, name) = (shared_server(), unique_name("exclusive"));
    let dir = tempfile::tempdir().unwrap();
    let (inside, go) = (dir.path().join("inside"), dir.path().join("go"));
    let locks = locks(consul.endpoints(), secs(60)).await;
    // The key that `consul lock NAME` takes.
    let lock = locks.lock(format!("{name}/.lock"));
    let ours = lock.acquire().await.unwrap();
    let tried = consul_lock(consul, &["-try=300ms"], name.as_str(), &inside, &go).status().unwrap();
    assert!(!tried.success() && !inside.exists(), "consul lock acquired a lock that leasehold holds");

    let mut theirs = Process::start(&mut consul_lock(consul, &[], name.as_str(), &inside, &go));
    let first = ours.token_if_any().unwrap().clone();
    ours.release().await.unwrap();
    until("the turn of consul lock", || inside.exists().then_some(()));
    assert!(lock.try_acquire().await.unwrap().is_none(), "leasehold acquired a lock that consul lock holds");
    let by = locks.inspect(format!("{name}/.lock")).await.unwrap().pop().unwrap();
    let session = format!("at '{name}'");
    assert!(
        by.holder.is_none() && by.info.unwrap().text.contains(&session),
        "the holder should be shown as another program"
    );
    let waiting = tokio::spawn(lock.acquire());
    std::fs::write(&go, "").unwrap();
    let ours = waiting.await.unwrap().unwrap();
    assert!(*ours.token_if_any().unwrap() > first, "the token did not increase");
    ours.release().await.unwrap();
    theirs.wait();
    assert!(keys(consul.server(0), name.as_str()).is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn permits_are_shared_with_consul_lock() {
    let (consul, name) = (shared_server(), unique_name("permits"));
    let dir = tempfile::tempdir().unwrap();
    let (inside, go) = (dir.path().join("inside"), dir.path().join("go"));
    let locks = locks(consul.endpoints(), secs(60)).await;
    let semaphore = locks.semaphore(&name, 2);
    let first = semaphore.acquire().await.unwrap();

    let mut theirs = Process::start(&mut consul_lock(consul, &["-n=2"], name.as_str(), &inside, &go));
    until("a permit for consul lock", || inside.exists().then_some(()));
    assert!(semaphore.try_acquire().await.unwrap().is_none(), "a third permit was granted with the limit 2");
    assert_eq!(locks.inspect_in(Space::Permits, &name).await.unwrap().len(), 2);
    std::fs::write(&go, "").unwrap();
    let second = semaphore.acquire().await.unwrap();
    theirs.wait();

    // Now leasehold holds both permits.
    let inside = dir.path().join("again");
    let tried = consul_lock(consul, &["-n=2", "-try=300ms"], name.as_str(), &inside, &go).status().unwrap();
    assert!(!tried.success() && !inside.exists(), "consul lock got a third permit with the limit 2");
    first.release().await.unwrap();
    let last = consul_lock(consul, &["-n=2"], name.as_str(), &inside, &go).status().unwrap();
    assert!(last.success() && inside.exists());
    second.release().await.unwrap();
}

#[test]
fn lock_beside_consul_lock_warns_with_the_right_name() {
    let (consul, prefix) = (shared_server(), unique_name("beside"));
    let dir = tempfile::tempdir().unwrap();
    let (inside, go) = (dir.path().join("inside"), dir.path().join("go"));
    let url = format!("consul://{}/{prefix}", consul.server(0).endpoint());
    assert_eq!(lock_with(&url, &[]), "locked\n");
    let mut theirs = Process::start(&mut consul_lock(consul, &[], &format!("{prefix}/job"), &inside, &go));
    until("the turn of consul lock", || inside.exists().then_some(()));
    let output = lock_with(&url, &[]);
    std::fs::write(&go, "").unwrap();
    theirs.wait();
    assert!(output.contains("\"job/.lock\"") && output.ends_with("locked\n"), "{output}");
}

#[tokio::test(flavor = "multi_thread")]
async fn consul_lock_ignores_the_queue_but_excludes_waiters() {
    let (consul, name) = (shared_server(), unique_name("queued"));
    let dir = tempfile::tempdir().unwrap();
    let (inside, go) = (dir.path().join("inside"), dir.path().join("go"));
    let (ours, others) = (locks(consul.endpoints(), secs(60)).await, locks(consul.endpoints(), secs(60)).await);
    let first = ours.semaphore(&name, 2).acquire().await.unwrap();
    let waiting = tokio::spawn(others.semaphore(&name, 1).acquire());
    let entry = until("the waiter's ticket", || keys(consul.server(0), &format!("{name}/%25waiting/")).pop())
        .replace('%', "%25");

    let mut theirs = Process::start(&mut consul_lock(consul, &["-n=2"], name.as_str(), &inside, &go));
    until("a permit for consul lock", || inside.exists().then_some(()));
    first.release().await.unwrap();
    // The second refresh follows a request that began after the release.
    for _ in 0..2 {
        let before = value(consul.server(0), &entry);
        until("a refresh", || (waiting.is_finished() || value(consul.server(0), &entry) != before).then_some(()));
    }
    assert!(!waiting.is_finished(), "a permit with the limit 1 was granted beside consul lock");
    std::fs::write(&go, "").unwrap();
    waiting.await.unwrap().unwrap().release().await.unwrap();
    theirs.wait();
}
