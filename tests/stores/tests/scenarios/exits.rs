//! A process that returns from `main` prints nothing, and leaves no holder or waiter in the store.

use std::future::pending;
use std::time::{Duration, Instant};
use std::{env, process};

use futures_util::FutureExt as _;
use leasehold::store::{Contention, Space, random};
use leasehold::{Lock, Locks};
use lock_testkit::{Azurite, Inconclusive, conclude_async};
use serde::{Deserialize, Serialize};
use tokio::process::Command;
use tokio::runtime::Builder;
use tokio::sync::Notify;
use tokio::time::timeout;

use store_tests::fixture::{Deployment, Fixture, Needs, answered};

per_store!(
    exit_leaves_nothing_behind: consul, etcd, mysql, postgres, redis, redlock, sqlite, zk,
    #[ignore = "full tier"] azure,
    #[ignore = "full tier"] kubernetes,
    #[ignore = "full tier"] mongodb,
    #[ignore = "full tier"] nats,
    #[ignore = "full tier"] s3
);

/// Passes a [`Program`] to the child process, as JSON.
const PROGRAM_VARIABLE: &str = "LEASEHOLD_TEST_EXITING_PROGRAM";

/// The longest wait of a runtime's end. Nothing is promised if a stalled server uses it up.
const MAX_DELAY: Duration = Duration::from_secs(2);

/// The child's exit code if it has waited for all of [`MAX_DELAY`].
const OUT_OF_TIME: i32 = 75;

/// How long a child waits or works.
const BRIEFLY: Duration = Duration::from_millis(30);

/// What a program is doing when `main` returns.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
enum State {
    Holding,
    HoldingInTask,
    Releasing,
    Trying,
    Waiting,
    GaveUp,
    Leading,
    Looping,
    LoopingInTask,
}

const STATES: [State; 9] = [
    State::Holding,
    State::HoldingInTask,
    State::Releasing,
    State::Trying,
    State::Waiting,
    State::GaveUp,
    State::Leading,
    State::Looping,
    State::LoopingInTask,
];

#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
enum Scheduler {
    CurrentThread,
    MultiThread,
}

#[derive(Deserialize, Serialize)]
struct Program {
    url: String,
    name: String,
    state: State,
    scheduler: Scheduler,
}

async fn exit_leaves_nothing_behind(store: &str) {
    let deployment = if store == "azure" {
        let server = Azurite::start();
        Deployment::served(server.url("app"), server)
    } else {
        Fixture::of(store).make(Needs::OnlyData)
    };
    deployment.init().await;
    let url = deployment.url().unwrap();
    let locks = Locks::builder_of(deployment.open().await).build();
    for state in STATES {
        // Redlock has no elections.
        if store == "redlock" && matches!(state, State::Leading) {
            continue;
        }
        tokio::join!(
            conclude_async(async || check_exit(&locks, &url, state, Scheduler::CurrentThread).await),
            conclude_async(async || check_exit(&locks, &url, state, Scheduler::MultiThread).await),
        );
    }
}

async fn check_exit(locks: &Locks, url: &str, state: State, scheduler: Scheduler) -> Result<(), Inconclusive> {
    let case = format!("{state:?} on {scheduler:?}");
    // With this marker, a queue entry that is left behind does not expire before it is seen.
    let name = format!("{}{}", Contention::LONG_ENTRY_MARKER, random::hex128());
    let obstacle = match state {
        State::Waiting | State::GaveUp => Some(locks.lock(&name).acquire().await.unwrap()),
        _ => None,
    };

    let program = Program { url: url.to_owned(), name: name.clone(), state, scheduler };
    let mut child = Command::new(env::current_exe().unwrap());
    child.args(["--exact", "scenarios::exits::child_process", "--nocapture"]);
    child.env(PROGRAM_VARIABLE, serde_json::to_string(&program).unwrap());
    let output = child.output().await.unwrap();
    assert_eq!(String::from_utf8_lossy(&output.stderr), "", "{case}");
    if output.status.code() == Some(OUT_OF_TIME) {
        return Err(Inconclusive(format!("{case}: the store did not answer within {MAX_DELAY:?}")));
    }
    assert!(output.status.success() && output.stdout.ends_with(b"ended\n"), "{case}: {output:?}");

    assert_eq!(answered(async || locks.waiters_in(Space::Locks, &name).await).await, [], "{case}");
    if let Some(obstacle) = obstacle {
        obstacle.release().await.unwrap();
    }
    assert_eq!(answered(async || locks.inspect(&name).await).await, [], "{case}");
    Ok(())
}

/// Does what `#[tokio::main]` does, if this process is the child of [`check_exit`].
#[test]
fn child_process() {
    let Ok(program) = env::var(PROGRAM_VARIABLE) else { return };
    let program: Program = serde_json::from_str(&program).unwrap();
    let mut builder = match program.scheduler {
        Scheduler::CurrentThread => Builder::new_current_thread(),
        Scheduler::MultiThread => Builder::new_multi_thread(),
    };
    let runtime = builder.enable_all().build().unwrap();
    runtime.block_on(program.main());
    let returned = Instant::now();
    drop(runtime);
    println!("ended");
    // Returning to the test harness would give the background thread more time than a real program does.
    process::exit(if returned.elapsed() < MAX_DELAY { 0 } else { OUT_OF_TIME });
}

impl Program {
    async fn main(&self) {
        let locks = leasehold::connect(&self.url).call_timeout(lock_testkit::WAIT_TIMEOUT).await.unwrap();
        let lock = locks.lock(&self.name);
        match self.state {
            State::Holding => drop(lock.acquire().await.unwrap()),
            State::HoldingInTask => {
                let guard = lock.acquire().await.unwrap();
                tokio::spawn(async move { guard.lost().await });
            }
            // One poll starts the call.
            State::Releasing => drop(lock.acquire().await.unwrap().release().now_or_never()),
            State::Trying => drop(lock.try_acquire().now_or_never()),
            State::Waiting => assert!(timeout(BRIEFLY, lock.acquire()).await.is_err()),
            State::GaveUp => assert!(lock.wait(BRIEFLY).acquire().await.unwrap_err().is_retryable()),
            State::Leading => {
                let election = locks.election(&self.name);
                let elected = Notify::new();
                let work = |_| async {
                    elected.notify_one();
                    pending::<()>().await;
                };
                tokio::select! {
                    ended = election.lead("child", work) => panic!("no longer a candidate: {ended:?}"),
                    () = elected.notified() => {}
                }
            }
            State::Looping => assert!(timeout(BRIEFLY, work_forever(lock)).await.is_err()),
            State::LoopingInTask => assert!(timeout(BRIEFLY, tokio::spawn(work_forever(lock))).await.is_err()),
        }
    }
}

async fn work_forever(lock: Lock) {
    while lock.run_owned(|_| tokio::task::yield_now()).await.is_ok() {}
}
