//! The number of connections.

use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use lock_core::Locks;
use lock_testkit::{PostgresServer, Process, WAIT_TIMEOUT};
use sqlx::{Connection as _, PgConnection};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use crate::fixture::{LONG_TTL, init, open};

/// The URL for a process that the test starts.
const CHILD: &str = "LEASEHOLD_TEST_CONNECTIONS";
const PROCESSES: usize = 11;
const TASKS: usize = 64;
/// The number of acquisitions after which a process reports that it is done.
const CYCLES: usize = 1_000;

/// Takes locks until it is killed, and prints "done" after `CYCLES` acquisitions.
async fn take_locks(url: &str) -> ! {
    let locks = Locks::builder_of(open(url).await).ttl(LONG_TTL).build();
    let process = std::process::id();
    // This lock is renewed throughout.
    let held = locks.lock(format!("held by {process}")).acquire().await.unwrap();
    let cycles = Arc::new(AtomicUsize::new(0));
    let mut tasks = JoinSet::new();
    for task in 0..TASKS {
        let (locks, cycles) = (locks.clone(), cycles.clone());
        tasks.spawn(async move {
            for cycle in 0..=usize::MAX {
                // Some names are uncontended, and others are shared between processes.
                let name = if task % 4 == 0 { format!("shared {task}") } else { format!("{task} of {process}") };
                let guard = locks.lock(name).acquire().await.unwrap();
                match cycle % 2 {
                    0 => guard.release().await.unwrap(),
                    _ => drop(guard),
                }
                if cycles.fetch_add(1, Ordering::Relaxed) == CYCLES {
                    println!("done");
                }
            }
        });
    }
    let waits = locks.lock(format!("held by {process}")).acquire();
    tasks.spawn(async move { drop(waits.await.unwrap()) });
    while let Some(ended) = tasks.join_next().await {
        ended.unwrap();
    }
    drop(held);
    unreachable!("the tasks run until the process is killed")
}

/// Starts a process that takes locks, and a thread that signals `done` when the process reports it.
fn start_child(url: &str, done: &mpsc::UnboundedSender<()>) -> Process {
    let mut command = Command::new(std::env::current_exe().unwrap());
    let test = std::thread::current().name().unwrap().to_owned();
    command.args(["--include-ignored", "--exact", "--nocapture", &test]).env(CHILD, url).stdout(Stdio::piped());
    let mut process = Process::start(&mut command);
    let (lines, done) = (BufReader::new(process.child().stdout.take().unwrap()).lines(), done.clone());
    std::thread::spawn(move || {
        for line in lines.map_while(Result::ok).filter(|line| line.ends_with("done")) {
            drop((line, done.send(())));
        }
    });
    process
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn eleven_busy_processes_use_three_connections_each_at_most() {
    if let Ok(url) = std::env::var(CHILD) {
        take_locks(&url).await;
    }
    let server = PostgresServer::start(&["max_connections=100"]);
    init(&server.url()).await.unwrap();
    let mut observer = PgConnection::connect(&server.url()).await.unwrap();
    let (sender, mut done) = mpsc::unbounded_channel();
    let children: Vec<_> = (0..PROCESSES).map(|_| start_child(&server.url(), &sender)).collect();
    let count =
        "select count(*) from pg_stat_activity where backend_type = 'client backend' and pid <> pg_backend_pid()";
    let (mut most, mut ended, started) = (0_i64, 0, Instant::now());
    // Processes keep running after they report, so the last samples include all of them.
    while ended < PROCESSES {
        assert!(started.elapsed() < 2 * WAIT_TIMEOUT, "only {ended} of {PROCESSES} processes finished");
        most = most.max(sqlx::query_scalar(count).fetch_one(&mut observer).await.unwrap());
        if tokio::time::timeout(Duration::from_millis(5), done.recv()).await.is_ok() {
            ended += 1;
        }
    }
    drop(children);
    println!("{PROCESSES} processes with {TASKS} tasks each: at most {most} connections");
    assert!(most <= 3 * PROCESSES as i64, "{most} connections");
}
