//! Runs three replicas through an outage of Redis and a long pause.

use std::env;
use std::io::{BufRead as _, BufReader, Lines, Write as _};
use std::process::{ChildStdout, Command, Stdio};

use lock_testkit::{Etcd, PostgresServer, Process, RedisServer, equal, wait_until};

use super::Result;

const SCHEMA: &str = "
    create table accounts (name text primary key, balance bigint not null);
    create table entries (account text not null, amount bigint not null, is_sent boolean not null default false);
    create table terms (leader text not null);
    insert into accounts values ('ada', 0)";

pub(super) fn run() -> Result {
    let etcd = Etcd::start(1);
    let postgres = PostgresServer::start(&[]);
    postgres.psql(SCHEMA);
    let mut redis = RedisServer::start(&[]);
    redis.kill();

    println!("Three replicas start while Redis is down.");
    let urls = [
        ("DATABASE_URL", postgres.url()),
        ("LEDGER_LOCKS", format!("etcd://{}/billing", etcd.endpoints()[0])),
        ("CACHE_LOCKS", redis.url()),
    ];
    let mut replicas = [Replica::start("a", &urls)?, Replica::start("b", &urls)?, Replica::start("c", &urls)?];
    for replica in &mut replicas {
        replica.charge("ada", "10")?;
    }

    println!("Without Redis, each leader's work fails. The replicas keep campaigning.");
    let has_led_again = "select count(*) > count(distinct leader) from terms";
    wait_until("a replica's second term", || equal(postgres.psql(has_led_again), "t"));
    assert_eq!(postgres.psql("select count(*) from entries where is_sent"), "0");

    println!("Replica a reads the balance, and is paused until b has taken over its lock.");
    let [a, b, _] = &mut replicas;
    assert_eq!(a.ask("ada")?, "amount?");
    a.process.pause();
    b.charge("ada", "5")?;
    a.process.resume();
    let late = a.ask("1000")?;
    assert!(late.starts_with("not charged") && late.contains("a later holder was here"), "{late}");
    a.charge("ada", "7")?;

    println!("Redis starts, and the leader sends the receipts.");
    redis.start_again();
    wait_until("the receipts", || equal(postgres.psql("select count(*) from entries where is_sent"), "5"));

    for mut replica in replicas {
        drop(replica.process.child().stdin.take());
        let status = replica.process.wait();
        assert!(status.success(), "replica {} ended with {status}", replica.name);
    }
    assert_eq!(postgres.psql("select balance, (select sum(amount) from entries) from accounts"), "42|42");
    println!("The books balance.");
    Ok(())
}

/// A replica's process, which answers each line of its input with one line.
struct Replica {
    name: &'static str,
    process: Process,
    answers: Lines<BufReader<ChildStdout>>,
}

impl Replica {
    fn start(name: &'static str, urls: &[(&str, String)]) -> Result<Replica> {
        let mut command = Command::new(env::current_exe()?);
        command.env("BILLING_REPLICA", name).envs(urls.iter().cloned());
        let mut process = Process::start(command.stdin(Stdio::piped()).stdout(Stdio::piped()));
        let output = process.child().stdout.take().ok_or("the replica has no output")?;
        Ok(Replica { name, process, answers: BufReader::new(output).lines() })
    }

    fn ask(&mut self, line: &str) -> Result<String> {
        writeln!(self.process.child().stdin.as_mut().ok_or("the replica has no input")?, "{line}")?;
        let answer = self.answers.next().ok_or("the replica has ended")??;
        println!("  {}: {line} -> {answer}", self.name);
        Ok(answer)
    }

    fn charge(&mut self, account: &str, amount: &str) -> Result {
        assert_eq!(self.ask(account)?, "amount?");
        let answer = self.ask(amount)?;
        assert!(answer.starts_with("charged"), "{answer}");
        Ok(())
    }
}
