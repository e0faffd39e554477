//! `consul lock`, which is made of Go's `api.Lock` and `api.Semaphore`, and this store exclude each
//! other.

use std::path::Path;
use std::process::{Command, Stdio};

use lock_core::Space;
use lock_testkit::{Consul, Process, until};

use crate::child::lock_with;
use crate::fixture::{keys, locks, secs, shared_server, unique_name, value};

/// `consul lock`, which runs a command while it holds the lock: one that creates `inside`, and ends
/// when `go` is there.
fn consul_lock(consul: &Consul, options: &[&str], name: &str, inside: &Path, go: &Path) -> Command {
    let script = format!("touch {}; while [ ! -e {} ]; do sleep 0.01; done", inside.display(), go.display());
    let mut command = consul.command("lock");
    command.args(options).args([name, &script]);
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    command
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lock_waits_for_consul_lock_and_holds_it_up() {
    let (consul, name) = (shared_server(), unique_name("exclusive"));
    let folder = tempfile::tempdir().unwrap();
    let (inside, go) = (folder.path().join("inside"), folder.path().join("go"));
    let locks = locks(consul.endpoints(), secs(60)).await;
    // The key that `consul lock NAME` takes.
    let lock = locks.lock(format!("{name}/.lock"));
    let ours = lock.acquire().await.unwrap();
    let tried = consul_lock(consul, &["-try=300ms"], name.as_str(), &inside, &go).status().unwrap();
    assert!(!tried.success() && !inside.exists(), "consul lock holds what we hold");

    let mut theirs = Process::start(&mut consul_lock(consul, &[], name.as_str(), &inside, &go));
    let first = ours.token_if_any().unwrap().clone();
    ours.release().await.unwrap();
    until("the turn of consul lock", || inside.exists().then_some(()));
    assert!(lock.try_acquire().await.unwrap().is_none(), "we hold what consul lock holds");
    let by = locks.inspect(format!("{name}/.lock")).await.unwrap().pop().unwrap();
    let session = format!("at '{name}'");
    assert!(by.holder.is_none() && by.info.unwrap().text.contains(&session), "another program holds it");
    let waiting = tokio::spawn(lock.acquire());
    std::fs::write(&go, "").unwrap();
    let ours = waiting.await.unwrap().unwrap();
    assert!(*ours.token_if_any().unwrap() > first, "tokens rise over both");
    ours.release().await.unwrap();
    theirs.wait();
    assert!(keys(consul.server(0), name.as_str()).is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn permits_are_counted_together_with_those_of_consul_lock() {
    let (consul, name) = (shared_server(), unique_name("permits"));
    let folder = tempfile::tempdir().unwrap();
    let (inside, go) = (folder.path().join("inside"), folder.path().join("go"));
    let locks = locks(consul.endpoints(), secs(60)).await;
    let semaphore = locks.semaphore(&name, 2);
    let first = semaphore.acquire().await.unwrap();

    let mut theirs = Process::start(&mut consul_lock(consul, &["-n=2"], name.as_str(), &inside, &go));
    until("a permit for consul lock", || inside.exists().then_some(()));
    assert!(semaphore.try_acquire().await.unwrap().is_none(), "three hold two permits");
    assert_eq!(locks.inspect_in(Space::Permits, &name).await.unwrap().len(), 2);
    std::fs::write(&go, "").unwrap();
    let second = semaphore.acquire().await.unwrap();
    theirs.wait();

    // Now it is we who hold it up.
    let inside = folder.path().join("again");
    let tried = consul_lock(consul, &["-n=2", "-try=300ms"], name.as_str(), &inside, &go).status().unwrap();
    assert!(!tried.success() && !inside.exists(), "consul lock has a third of two permits");
    first.release().await.unwrap();
    let last = consul_lock(consul, &["-n=2"], name.as_str(), &inside, &go).status().unwrap();
    assert!(last.success() && inside.exists());
    second.release().await.unwrap();
}

#[test]
fn a_lock_beside_consul_lock_warns_and_names_the_spelling_that_excludes_it() {
    let (consul, prefix) = (shared_server(), unique_name("beside"));
    let folder = tempfile::tempdir().unwrap();
    let (inside, go) = (folder.path().join("inside"), folder.path().join("go"));
    let url = format!("consul://{}/{prefix}", consul.server(0).endpoint());
    assert_eq!(lock_with(&url, &[]), "locked\n");
    let mut theirs = Process::start(&mut consul_lock(consul, &[], &format!("{prefix}/job"), &inside, &go));
    until("the turn of consul lock", || inside.exists().then_some(()));
    let said = lock_with(&url, &[]);
    std::fs::write(&go, "").unwrap();
    theirs.wait();
    assert!(said.contains("\"job/.lock\"") && said.ends_with("locked\n"), "{said}");
}

#[tokio::test(flavor = "multi_thread")]
async fn consul_lock_ignores_the_queue_and_still_excludes_its_waiters() {
    let (consul, name) = (shared_server(), unique_name("queued"));
    let folder = tempfile::tempdir().unwrap();
    let (inside, go) = (folder.path().join("inside"), folder.path().join("go"));
    let (ours, others) = (locks(consul.endpoints(), secs(60)).await, locks(consul.endpoints(), secs(60)).await);
    let first = ours.semaphore(&name, 2).acquire().await.unwrap();
    let waiting = tokio::spawn(others.semaphore(&name, 1).acquire());
    let entry = until("its entry", || keys(consul.server(0), &format!("{name}/%25waiting/")).pop()).replace('%', "%25");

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
