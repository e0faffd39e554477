//! The child processes of these tests.

use std::path::Path;
use std::time::{Duration, SystemTime};

use lock_core::{Attempt, Claim, Clock, Fault, LockName, LockStore, Locks, ReleaseOutcome, RenewalBatch};
use lock_sqlite::{SqliteConfig, SqliteStore};

use crate::fixture::{TTL, claim, connect, expect_held, token};
use crate::lines::{print_line, read_line};
use crate::{jobs, load, reentrant};

/// Runs a child. It prints a line after each step, and reads a line wherever the test decides when it continues.
pub(crate) async fn run(arguments: &[String]) {
    let [what, path, rest @ ..] = arguments else { panic!("a child needs a command and a path") };
    let config = SqliteConfig::new(path);
    let text = |at: usize| rest[at].as_str();
    let claim_of = |name: &str, millis: &str| {
        Claim::new(LockName::new(name).unwrap(), Duration::from_millis(millis.parse().unwrap()))
    };
    match what.as_str() {
        "open" => open_on_input(config, rest.first()).await,
        "reenter" => reentrant::run_child(path).await,
        "promise" => {
            let promised = SqliteStore::open(config).await.unwrap().guarantees().records_survive;
            print_line(promised.contains(Fault::PowerLoss.into()));
        }
        "steps" => {
            let (store, claim) = (SqliteStore::open(config).await.unwrap(), claim_of(text(0), text(1)));
            print_line(token(&store, &claim).await);
            renew_on_input(&store, &claim).await;
        }
        "closing" => {
            let locks = Locks::new(SqliteStore::open(config).await.unwrap());
            locks.lock(text(0)).acquire().await.unwrap().release().await.unwrap();
            locks.close().await;
            print_line("closed");
            // Exit without dropping the engine and its store.
            std::process::exit(0);
        }
        "hold" => {
            let store = SqliteStore::open(config).await.unwrap();
            let claim = claim_of(text(0), text(1));
            print_line(token(&store, &claim).await);
            read_line();
            print_line(format!("{:?}", store.release(&claim, Duration::ZERO).await.unwrap()));
        }
        "try" => {
            let store = SqliteStore::open(config).await.unwrap();
            let day = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs() / 86_400;
            let attempt = store.request(&claim_of(text(0), text(1))).await.unwrap();
            print_line(format!("{day} {}", if matches!(attempt, Attempt::Granted(_)) { "granted" } else { "held" }));
        }
        "loop" => {
            let store = SqliteStore::open(config).await.unwrap();
            for _ in 0..text(1).parse().unwrap() {
                let claim = claim(text(0));
                print_line(token(&store, &claim).await);
                assert_eq!(store.release(&claim, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
            }
        }
        "queue" => {
            let store = SqliteStore::open(config).await.unwrap();
            for _ in 0..text(1).parse().unwrap() {
                let waiter = Claim::queueing(LockName::new(text(0)).unwrap(), TTL);
                expect_held(&store, &waiter).await;
                expect_held(&store, &waiter).await;
                store.release(&waiter, Duration::ZERO).await.unwrap();
            }
            print_line(store.commits());
        }
        "count" => count(SqliteStore::open(config).await.unwrap(), Path::new(text(0)), text(1)).await,
        "load" => load::child(&SqliteStore::open(config).await.unwrap(), Path::new(text(0)), text(1)).await,
        "job" => jobs::child(SqliteStore::open(config).await.unwrap(), text(0), text(1)).await,
        "write" => {
            let connection = connect(Path::new(path));
            connection.execute_batch("begin immediate; update lease_floor set rows = rows").unwrap();
            print_line("writing");
            read_line();
        }
        other => panic!("unknown child command {other}"),
    }
}

/// Reads a line, and then opens the store with this busy timeout in milliseconds.
async fn open_on_input(mut config: SqliteConfig, busy_timeout: Option<&String>) {
    if let Some(millis) = busy_timeout {
        config.busy_timeout = Duration::from_millis(millis.parse().unwrap());
    }
    read_line();
    match SqliteStore::open(config).await {
        Ok(store) => print_line(format!("open {}", store.realm())),
        Err(error) => print_line(format!("refused {:?} {error}", error.kind())),
    }
}

/// Renews a lease at each line that it reads, and prints the outcome.
async fn renew_on_input(store: &SqliteStore, claim: &Claim) {
    while let Some(step) = next_line() {
        assert_eq!(step, "renew");
        let batch = RenewalBatch::new(&Clock::system(), [claim.clone()]);
        let failure = store.renew(&batch).await.err().map_or_else(String::new, |error| error.to_string());
        print_line(format!("{:?} {failure}", batch.iter().next().unwrap().outcome()));
    }
}

/// Increments the number in a file `times` times, each time under the lock.
async fn count(store: SqliteStore, counter: &Path, times: &str) {
    let locks = Locks::new(store).for_correctness().unwrap();
    for _ in 0..times.parse().unwrap() {
        let guard = locks.lock("counter").acquire().await.unwrap();
        let count: u64 = std::fs::read_to_string(counter).unwrap().parse().unwrap();
        tokio::task::yield_now().await;
        std::fs::write(counter, (count + 1).to_string()).unwrap();
        print_line(format!("{} {count}", guard.token().number()));
        guard.release().await.unwrap();
    }
}

fn next_line() -> Option<String> {
    let mut line = String::new();
    (std::io::stdin().read_line(&mut line).unwrap() > 0).then(|| line.trim_end().to_owned())
}
