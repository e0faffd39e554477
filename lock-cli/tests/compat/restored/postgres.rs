//! Read-only roles, row-level security and hardened servers.

use lock_testkit::{PgBouncer, PostgresServer, until};

use super::assert_can_read;
use crate::compat::program::{Program, output};

const TIMEOUTS: &str = "connect_timeout=30s&response_timeout=30s";

fn as_role(role: &str, url: &str) -> Program {
    Program::today(&format!("{}?{TIMEOUTS}", url.replace("postgres@", &format!("{role}@"))))
}

/// Starts a server with the tables, the role `app`, and the read-only role `monitor`.
fn start() -> (PostgresServer, Program) {
    let server = PostgresServer::start(&[]);
    let owner = as_role("postgres", &server.url());
    owner.ok("init");
    server.psql(
        "create role app login; grant all on all tables in schema public to app;
         create role monitor login; grant select on all tables in schema public to monitor;
         alter role monitor set default_transaction_read_only = on",
    );
    (server, owner)
}

fn url_of(servers: [&PostgresServer; 2]) -> String {
    format!("postgres://postgres@127.0.0.1:{},127.0.0.1:{}/postgres", servers[0].port(), servers[1].port())
}

#[test]
fn read_only_session_can_inspect_but_not_lock() {
    let (server, owner) = start();
    let pooler = PgBouncer::start(&server);
    let _leader = owner.hold("elect --value here leader");
    let monitor = as_role("monitor", &server.url());
    assert_can_read(&monitor, &owner);
    assert!(monitor.expect(69, "run --try free -- true").stderr.contains("read-only"));
    let mut with_options = owner.shell("leasehold leader leader");
    assert_eq!(output(with_options.env("PGOPTIONS", "-c default_transaction_read_only=on")).stdout, "here\n");
    server.psql("alter role app in database postgres set default_transaction_read_only = on");
    assert_eq!(as_role("app", &pooler.url()).ok("leader leader"), "here");

    server.psql("alter database postgres set default_transaction_read_only = on");
    monitor.expect(69, "leader leader");
}

#[test]
fn read_only_role_follows_a_switchover() {
    let (old, owner) = start();
    let new = PostgresServer::standby_of(&old, &[]);
    as_role("monitor", &new.url()).expect(69, "list");
    owner.ok("acquire --ttl 10m job");
    until("the lock on the standby", || (new.psql("select count(*) from leasehold") == "1").then_some(()));
    let monitor = as_role("monitor", &url_of([&old, &new]));
    let waiting = monitor.spawn("exec leasehold wait --wait 1m job");
    let connections = "select count(*) from pg_stat_activity where usename = 'monitor'";
    until("the waiting monitor", || (old.psql(connections) != "0").then_some(()));

    // The role's own setting hides this one from it.
    old.set("default_transaction_read_only", "on");
    new.promote();
    as_role("postgres", &new.url()).ok("break --now job");
    assert_eq!(monitor.ok("status job"), "free");
    drop(waiting);
}

#[test]
fn writer_leaves_a_server_where_its_role_became_read_only() {
    let (old, _) = start();
    let new = PostgresServer::standby_of(&old, &[]);
    new.promote();
    old.psql("alter role app set default_transaction_read_only = on");
    as_role("app", &url_of([&old, &new])).token("job");
    assert_eq!([&old, &new].map(|server| server.psql("select count(*) from leasehold")), ["0", "1"]);
}

#[test]
fn row_security_is_accepted_if_it_cannot_hide_rows() {
    let (server, _) = start();
    let app = as_role("app", &server.url());
    server.psql("alter table leasehold enable row level security");
    for (policies, code) in [
        (&["using (current_user = 'app')"][..], 0),
        (&["using (current_user in ('app', 'other'))", "as restrictive using (pg_has_role('app', 'usage'))"], 0),
        (&["using (name = 'job')", "using (session_user = 'app')"], 0),
        (&["using (current_user = 'other')"], 78),
        (&["using (current_user <> '$1')"], 78),
        (&["using (name = 'job')"], 78),
        (&["using (now() > '2000-01-01')"], 78),
        (&["using (true)", "as restrictive using (holder is not null)"], 78),
    ] {
        server.psql("drop policy if exists p0 on leasehold; drop policy if exists p1 on leasehold");
        for (number, policy) in policies.iter().enumerate() {
            server.psql(&format!("create policy p{number} on leasehold {policy}"));
        }
        let run = app.run("run --try job -- true");
        assert!(run.code == code && run.stderr.contains("row-level") == (code != 0), "{policies:?}: {run:?}");
    }
}
