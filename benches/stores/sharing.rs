//! What several holders of a name wait for, on every store: workers on a semaphore, a writer beside
//! readers that overlap for ever, and the next leader after one that resigned or was killed. Each of
//! them has a client of its own, as if it were another process.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use leasehold::{Locks, Offer};
use lock_testkit::Process;

use crate::results::median;
use crate::worker::Result;
use store_tests::fixture::{FIXTURES, Fixture, Needs};

const WORKERS: u32 = 10;
const PERMITS: u32 = 3;
/// Number of jobs of a worker.
const JOBS: u32 = 6;
const JOB_DURATION: Duration = Duration::from_millis(100);
const READERS: u32 = 4;
/// Number of writes, and of leaders.
const TURNS: usize = 11;
/// Number of leaders that are killed, and the TTL of each.
const KILLED: usize = 5;
const KILLED_TTL: Duration = Duration::from_secs(2);

pub(crate) async fn run() {
    for fixture in FIXTURES.iter().filter(|fixture| fixture.name != "memory" && !fixture.is_variant) {
        println!("  {}", fixture.name);
        run_on(fixture).await;
    }
}

async fn run_on(fixture: &Fixture) {
    let deployment = fixture.make(Needs::Nothing);
    deployment.init().await;
    let url = deployment.url().expect("it has a URL");
    let mut clients = Vec::new();
    for _ in 0..WORKERS {
        clients.push(leasehold::connect(&url).await.expect("a store"));
    }
    if clients[0].guarantees().offers.contains(Offer::Permits.into()) {
        semaphore(&clients).await;
    }
    if clients[0].guarantees().offers.contains(Offer::Read.into()) {
        writer(&clients).await;
    }
    if clients[0].guarantees().offers.contains(Offer::Publish.into()) {
        leaders(&clients).await;
        killed_leaders(&url, &clients[0]).await;
    }
    for client in clients {
        client.close().await;
    }
}

fn longest(waits: &[f64]) -> f64 {
    waits.iter().copied().fold(0.0, f64::max)
}

async fn semaphore(clients: &[Locks]) {
    let started = Instant::now();
    let workers = clients.iter().map(|client| {
        let semaphore = client.semaphore("pool", PERMITS);
        tokio::spawn(async move {
            for _ in 0..JOBS {
                let permit = semaphore.acquire().await.expect("it becomes free");
                tokio::time::sleep(JOB_DURATION).await;
                permit.release().await.expect("it was held");
            }
        })
    });
    for worker in workers.collect::<Vec<_>>() {
        worker.await.expect("a worker ends");
    }
    let ideal = JOB_DURATION * WORKERS * JOBS / PERMITS;
    let ratio = started.elapsed().as_secs_f64() / ideal.as_secs_f64();
    println!("    {WORKERS} workers on {PERMITS} permits: {ratio:.2} of the ideal time");
}

async fn writer(clients: &[Locks]) {
    let (writer, readers) = clients.split_last().expect("there are clients");
    let mut reading = tokio::task::JoinSet::new();
    for (number, client) in (0..READERS).zip(readers) {
        let lock = client.rw_lock("data");
        reading.spawn(async move {
            tokio::time::sleep(JOB_DURATION * number / READERS).await;
            loop {
                let guard = lock.read().await.expect("it becomes free");
                tokio::time::sleep(JOB_DURATION).await;
                guard.release().await.expect("it was held");
            }
        });
    }
    let mut waits = Vec::new();
    for _ in 0..TURNS {
        tokio::time::sleep(JOB_DURATION * 2).await;
        let asked = Instant::now();
        let guard = writer.rw_lock("data").write().await.expect("it becomes free");
        waits.push(asked.elapsed().as_secs_f64() / JOB_DURATION.as_secs_f64());
        guard.release().await.expect("it was held");
    }
    let longest = longest(&waits);
    println!("    a writer beside overlapping readers waits {:.2} of their time, at most {longest:.2}", median(waits));
}

async fn leaders(clients: &[Locks]) {
    let mut waits = Vec::new();
    let mut leader = clients[0].election("scheduler").campaign("0").await.expect("nobody leads");
    for turn in 1..=TURNS {
        let next = clients[turn % clients.len()].election("scheduler");
        let campaign =
            tokio::spawn(async move { next.campaign(turn.to_string()).await.map(|next| (next, Instant::now())) });
        tokio::time::sleep(JOB_DURATION).await;
        let resigned = Instant::now();
        leader.resign().await.expect("it led");
        let (next, elected) = campaign.await.expect("it ends").expect("it is elected");
        waits.push(elected.duration_since(resigned).as_secs_f64() * 1e3);
        leader = next;
    }
    leader.resign().await.expect("it led");
    let longest = longest(&waits);
    println!("    the next leader after one that resigned: {:.1} ms, at most {longest:.1} ms", median(waits));
}

async fn killed_leaders(url: &str, client: &Locks) {
    let mut waits = Vec::new();
    for _ in 0..KILLED {
        let mut leader = start_leader(url);
        let next = client.election("scheduler");
        let campaign = tokio::spawn(async move { next.campaign("next").await.map(|next| (next, Instant::now())) });
        // Somewhere between two renewals.
        tokio::time::sleep(KILLED_TTL.mul_f64(0.7)).await;
        let killed = Instant::now();
        leader.kill();
        let (next, elected) = campaign.await.expect("it ends").expect("it is elected");
        waits.push(elected.duration_since(killed).as_secs_f64());
        next.resign().await.expect("it led");
    }
    let longest = longest(&waits);
    println!(
        "    after one that was killed, with a TTL of {KILLED_TTL:?}: {:.1} s, at most {longest:.1} s",
        median(waits)
    );
}

/// Starts a process that leads, and returns when it does.
fn start_leader(url: &str) -> Process {
    let mut command = Command::new(std::env::current_exe().expect("this program"));
    let mut leader = Process::start(command.args(["leader", url]).stdout(Stdio::piped()));
    let mut line = String::new();
    BufReader::new(leader.child().stdout.as_mut().expect("its output")).read_line(&mut line).expect("a line");
    leader
}

/// Leads the store at this URL until this process is killed.
pub(crate) async fn lead(arguments: &[String]) -> Result<()> {
    let [url] = arguments else { return Err("the URL of a store is needed".into()) };
    let locks = leasehold::connect(url).await?;
    let leader = locks.election("scheduler").ttl(KILLED_TTL).campaign("killed").await?;
    println!("leads");
    leader.lost().await;
    Ok(())
}
