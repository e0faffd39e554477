//! The store connects wherever `psql` does, given the same URL, files and environment.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use lock_core::{Claim, Result};
use lock_testkit::{Authority, PostgresServer, equal, eventually};

use crate::fixture::{LONG_TTL, grant, init, locks, name, try_open};

use self::Expected::{Both, Neither, OnlyPsql, Ours};

#[derive(Clone, Copy, Debug)]
enum Expected {
    Both,
    /// The text is part of the store's error.
    Neither(&'static str),
    OnlyPsql(&'static str),
    /// A form of another client or of a later libpq, so `psql` is not asked.
    Ours(Option<&'static str>),
}

/// The URL, and the setup: `NAME=value` for a variable or `~/file=text` for a file, separated by `|`. Only
/// `~/shared` can be read by other users.
type Case = (&'static str, &'static str, Expected);

const LOGINS: &[Case] = &[
    ("postgres://app@{at}/db", "~/.pgpass=# comment\n127.0.0.1:{port}:db:app:se\\:cret", Both),
    ("postgres://app@{at}/db", "~/.pgpass=localhost:5432:*:*:se\\:cret", Neither("no password")),
    ("postgres://app@{at}/db", "PGPASSFILE={home}/other|~/other=*:*:*:app:se\\:cret\r\n", Both),
    ("postgres://app@{at}/db?passfile={home}/other", "~/other=*:*:db:*:se\\:cret|~/.pgpass=*:*:*:*:wrong", Both),
    ("postgres://app@{at}/db", "PGPASSWORD=wrong|~/.pgpass=*:*:*:*:se\\:cret", Neither("password")),
    ("postgres://{at}/db", "PGPASSWORD=se:cret", Both),
    ("postgres://{at}/db", "PGUSER=|PGPASSWORD=se:cret", Both),
    ("postgres://nobody@{at}/nowhere?user=app&password=se:cret&dbname=db", "", Both),
    ("host=127.0.0.1 port = {port} dbname=db user=app password='se:cret' connect_timeout=0", "", Both),
    ("service=locks", "~/.pg_service.conf=[other]\nuser=x\n[locks]\n{service}", Both),
    ("postgres://", "PGSERVICE=locks|PGUSER=x|PGSERVICEFILE={home}/s|~/s=[locks]\n{service}", Both),
    ("service=locks", "~/pg_service.conf=[locks]\n{service}", Both),
    ("service=locks user=nobody", "~/.pg_service.conf=[locks]\n{service}", Neither("failed for user")),
    ("{url}?service=absent", "", Neither("service is not defined")),
    ("postgres://{login}@/db?host={sockets}&port={port}&sslmode=require", "PGPORT=1", Both),
    ("postgres://{login}@:{port}/db", "PGHOST={sockets}|PGPORT=1", Both),
    ("postgres://{login}@/db", "PGHOST={home},127.0.0.1", Both),
    ("postgres://{login}@/db?hostaddr=127.0.0.1", "PGHOST=", Both),
    ("{url}?options=-c%20work_mem%3D8MB%20--search_path%3Dx&keepalives=1&gssencmode=disable", "", Both),
    ("{url}?options=-c%20no_such_setting%3D1", "", Neither("no_such_setting")),
    ("{url}?target_session_attrs=any&client_encoding=utf8&fallback_application_name=x", "", Both),
    ("{url}?sslmod=require", "", Neither("did you mean sslmode")),
    ("{url}?gssencmode=require", "", Neither("gssencmode=require")),
    ("{url}?pgbouncer=true&supa=base-pooler.x&schema=app&connection_limit=1", "", Ours(None)),
    ("jdbc:postgresql://{at}/db?user=app&password=se:cret&ApplicationName=x&tcpKeepAlive=true", "", Ours(None)),
    ("{url}?require_auth=scram-sha-256", "", Ours(Some("require_auth"))),
];

const TLS: &[Case] = &[
    ("{url}?sslmode=require&sslrootcert={ca}", "", Both),
    ("{url}?sslmode=require&sslrootcert={other}", "", Neither("certificate")),
    ("{url}?sslmode=require", "PGSSLROOTCERT={other}", Neither("certificate")),
    ("{url}?sslmode=verify-ca&sslrootcert={other}", "SSL_CERT_FILE={ca}", Neither("certificate")),
    ("{url}?sslmode=verify-full&sslrootcert={home}/absent.pem", "", Neither("absent.pem")),
    ("{url}?sslmode=verify-full", "~/.postgresql/root.crt={ca text}", Both),
    ("{url}?sslrootcert={other}", "", OnlyPsql("certificate")),
    ("{url}", "PGSSLMODE=verify_full", Neither("PGSSLMODE")),
    ("{named}&host=db.test&sslmode=verify-full&sslrootcert={ca}", "", Both),
    ("{named}&host=wrong.test&sslmode=verify-full&sslrootcert={ca}", "", Neither("certificate")),
    ("{named}&host=wrong.test&sslmode=verify-ca&sslrootcert={ca}", "", Both),
    ("{url}?sslmode=require&channel_binding=require", "SSL_CERT_FILE={ca}", Both),
    ("{url}?sslmode=require&channel_binding=require", "", OnlyPsql("certificate")),
    ("{url}?sslmode=disable", "PGCHANNELBINDING=require", Neither("channel_binding")),
    ("{url}?ssl=true&ssl_min_protocol_version=TLSv1.3", "", Both),
    ("{url}?sslmode=require", "PGSSLKEY={key}|PGSSLROOTCERT=", Both),
    ("{named}&host=wrong.test&sslmode=verify-ca&sslrootcert={ca}", "PGSSLROOTCERT=system", Both),
    ("postgres://plain@{at}/db", "", Both),
    ("postgres://certified@{at}/db?sslrootcert={ca}&sslcert={cert}", "PGSSLKEY={key}", Both),
    ("postgres://certified@{at}/db?sslmode=require&sslrootcert={ca}", "", Neither("certificate")),
    ("{url}?sslrootcert=system", "SSL_CERT_FILE={ca}", Ours(None)),
    ("{url}?sslrootcert=system", "", Ours(Some("certificate"))),
];

/// Settings without an `sslmode` in the URL. `plain` may log in only without TLS.
const IMPLIED_TLS: &[Case] = &[
    ("{url}?sslrootcert={other}", "PGSSLMODE=disable", OnlyPsql("certificate")),
    ("{url}?sslrootcert={ca}", "PGSSLMODE=disable", Both),
    ("{named}&host=wrong.test&sslrootcert={ca}", "", Both),
    ("{named}&host=wrong.test&sslrootcert={ca}", "PGSSLMODE=verify-full", Neither("certificate")),
    ("{url}?sslcert={cert}&sslkey={key}", "", OnlyPsql("ca= must name")),
    ("{url}?sslcert={cert}&sslkey={key}&ssl=true", "", OnlyPsql("ca= must name")),
    ("{url}?sslcert={cert}&sslkey={key}", "PGSSLMODE=require", Both),
    ("{url}?sslcert={cert}&sslkey={key}", "SSL_CERT_FILE={ca}", Both),
    ("{named}&host=wrong.test&sslcert={cert}&sslkey={key}", "SSL_CERT_FILE={ca}", OnlyPsql("certificate")),
    ("{named}&host=wrong.test&sslcert={cert}&sslkey={key}", "~/.postgresql/root.crt={ca text}", Both),
    ("{url}", "~/.postgresql/root.crt={other text}", Both),
    ("{url}", "PGSSLROOTCERT={other}", OnlyPsql("certificate")),
    ("{url}", "PGSSLMODE=require|~/.postgresql/root.crt={other text}", Neither("certificate")),
    ("{url}", "PGSSLMODE=prefer|~/.postgresql/root.crt={other text}", Both),
    ("postgres://plain@{at}/db", "~/.postgresql/root.crt={ca text}", Both),
    ("postgres://{login}@/db", "PGHOST={sockets}|~/.postgresql/root.crt=", Both),
    ("postgres://plain@{at}/db", "PGSSLCERT={cert}|PGSSLKEY={key}", OnlyPsql("pg_hba.conf")),
];

/// For a server whose certificate is self-signed, marked as a CA, and names its host only in the subject.
const SELF_SIGNED: &[Case] = &[
    ("{url}?sslmode=require&sslrootcert={ca}", "", Both),
    ("{url}?sslmode=require&sslrootcert={other}", "", Neither("certificate")),
    ("{named}&host=authority&sslmode=verify-full&sslrootcert={ca}", "", Both),
    ("{named}&host=wrong.test&sslmode=verify-full&sslrootcert={ca}", "", Neither("certificate")),
];

/// Refusals whose cause is not the one that the server or the library reports.
const HIDDEN_CAUSES: &[Case] = &[
    ("postgres://app@{at}/db", "PGPASSFILE={home}/shared|~/shared=*:*:*:app:se\\:cret", Neither("chmod 600")),
    ("postgres://app@{at}/db", "PGPASSFILE={home}/absent", Neither("No such file")),
    ("postgres://app@{at}/db", "~/.pgpass=\0#\0\n\0", Neither("save it as UTF-8")),
    ("postgres://plain@{at}/db", "PGPASSFILE={home}/shared|~/shared=*:*:*:*:se\\:cret", Both),
    (
        "postgres://certified@{at}/db?sslmode=require",
        "~/.postgresql/postgresql.crt=x|~/.postgresql/postgresql.key=x",
        Neither("postgresql.crt was ignored"),
    ),
    ("{url}?sslmode=require&channel_binding=require", "", OnlyPsql("channel_binding")),
    ("{url}?sslcert={ca}", "", Ours(Some("for a CA, write ca="))),
    ("postgres://app@{at}/db", "PGPASSWORD=se🔑cret", Neither("sqlx")),
];

const URL_VARIABLE: &str = "LEASEHOLD_TEST_URL";

/// Runs as a child of [`compare`], in the environment of one case.
#[tokio::test]
#[ignore = "a child process of other tests"]
async fn child() {
    let Ok(url) = std::env::var(URL_VARIABLE) else { return };
    let outcome: Result<_> = try_open(&url).await;
    println!("outcome: {:?}", outcome.map(drop).map_err(|error| (error.is_retryable(), error.to_string())));
}

fn write_private(path: &Path, text: &str) {
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, text).unwrap();
    fs::set_permissions(path, fs::Permissions::from_mode(0o600)).unwrap();
}

fn start_tls_server(authority: &Authority, certificate: &str, more: &[&str]) -> PostgresServer {
    authority.sign("server", "IP:127.0.0.1,DNS:db.test");
    let key = authority.file("served.key");
    fs::copy(authority.file(&format!("{certificate}.key")), &key).unwrap();
    PostgresServer::give_to_server_user(Path::new(&key));
    let files = [
        format!("ssl_cert_file={}", authority.file(&format!("{certificate}.pem"))),
        format!("ssl_key_file={key}"),
        format!("ssl_ca_file={}", authority.file("ca.pem")),
    ];
    PostgresServer::start(&[&["ssl=on", &files[0], &files[1], &files[2]], more].concat())
}

async fn compare(certificate: &str, cases: &[Case]) {
    let (ours, theirs, sockets) = (Authority::new(), Authority::new(), tempfile::tempdir().unwrap());
    fs::set_permissions(sockets.path(), fs::Permissions::from_mode(0o777)).unwrap();
    let (rules, sockets) = (ours.file("rules"), sockets.path().display().to_string());
    let lines = "host all postgres all trust\nhostnossl all plain all trust\nhostssl all plain all reject\n\
                 hostssl all certified all cert\nhost all all all scram-sha-256\nlocal all all scram-sha-256\n";
    fs::write(&rules, lines).unwrap();
    let settings = [format!("hba_file={rules}"), format!("unix_socket_directories={sockets}")];
    let server = start_tls_server(&ours, certificate, &[&settings[0], &settings[1]]);
    ours.sign("certified", "DNS:client.test");
    write_private(Path::new(&ours.file("client.key")), &fs::read_to_string(ours.file("certified.key")).unwrap());
    let me = whoami::username().unwrap();
    for role in ["app", "plain", "certified", me.as_str()].into_iter().filter(|role| *role != "postgres") {
        server.psql(&format!("create role \"{role}\" login superuser password 'se:cret'"));
    }
    server.psql("create database db");
    init(&format!("postgres://postgres@127.0.0.1:{}/db", server.port())).await.unwrap();

    let mut failures = Vec::new();
    for (url, setup, expected) in cases {
        let home = tempfile::tempdir().unwrap();
        let words = [
            ("{url}", "postgres://{login}@{at}/db".to_owned()),
            ("{named}", "postgres://{login}@/db?hostaddr=127.0.0.1".to_owned()),
            ("{service}", "host=127.0.0.1\nport={port}\ndbname=db\nuser=app\npassword=se:cret\n".to_owned()),
            ("{login}", "app:se%3Acret".to_owned()),
            ("{at}", "127.0.0.1:{port}".to_owned()),
            ("{port}", server.port().to_string()),
            ("{home}", home.path().display().to_string()),
            ("{sockets}", sockets.clone()),
            ("{ca}", ours.file("ca.pem")),
            ("{ca text}", fs::read_to_string(ours.file("ca.pem")).unwrap()),
            ("{other}", theirs.file("ca.pem")),
            ("{other text}", fs::read_to_string(theirs.file("ca.pem")).unwrap()),
            ("{cert}", ours.file("certified.pem")),
            ("{key}", ours.file("client.key")),
        ];
        let fill = |text: &str| words.iter().fold(text.to_owned(), |text, (word, value)| text.replace(word, value));
        // The default host is an empty directory, so no case can reach another server.
        let setup = fill(&format!("HOME={{home}}|PGSYSCONFDIR={{home}}|PGHOST={{home}}|PGPORT={{port}}|{setup}"));
        let (files, variables): (Vec<_>, Vec<_>) =
            setup.split('|').filter_map(|part| part.split_once('=')).partition(|(name, _)| name.starts_with("~/"));
        for (file, text) in files {
            let path = home.path().join(&file[2..]);
            write_private(&path, text);
            if file == "~/shared" {
                fs::set_permissions(path, fs::Permissions::from_mode(0o644)).unwrap();
            }
        }
        let run = |command: &mut Command| {
            command.env_clear().envs(variables.iter().copied()).env(URL_VARIABLE, fill(url)).output().unwrap()
        };
        let (by_psql, refusal) = match *expected {
            Both => (Some(true), None),
            Neither(text) => (Some(false), Some(text)),
            OnlyPsql(text) => (Some(true), Some(text)),
            Ours(text) => (None, text),
        };
        if let Some(connects) = by_psql {
            let psql = run(Command::new(server.client("psql").get_program()).args(["-Xwc", "select", &fill(url)]));
            if psql.status.success() != connects {
                failures.push(format!("psql, {url}, {expected:?}: {}", String::from_utf8_lossy(&psql.stderr)));
            }
        }
        let arguments = ["--exact", "libpq::child", "--ignored", "--nocapture"];
        let output = run(Command::new(std::env::current_exe().unwrap()).args(arguments));
        let output = String::from_utf8_lossy(&output.stdout);
        let outcome = output.split("outcome: ").nth(1).and_then(|rest| rest.lines().next()).unwrap_or(&output);
        let shows_password = outcome.contains("cret") || outcome.contains('🔑');
        let is_right = match refusal {
            None => outcome == "Ok(())",
            Some(text) => outcome.starts_with("Err((false") && outcome.contains(text) && !shows_password,
        };
        if !is_right {
            failures.push(format!("{url}, {expected:?}: {outcome}"));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[tokio::test]
#[ignore = "full tier"]
async fn logins_and_addresses_work_as_in_psql() {
    compare("server", LOGINS).await;
}

#[tokio::test]
#[ignore = "full tier"]
async fn tls_works_as_in_psql() {
    compare("server", TLS).await;
}

#[tokio::test]
async fn tls_files_are_enforced_without_an_sslmode() {
    compare("server", IMPLIED_TLS).await;
}

#[tokio::test]
async fn refusal_names_a_hidden_cause() {
    compare("server", HIDDEN_CAUSES).await;
}

#[tokio::test]
async fn a_self_signed_certificate_works_as_in_psql() {
    compare("ca", SELF_SIGNED).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_waiter_is_notified_over_a_connection_with_a_named_ca_and_address() {
    let authority = Authority::new();
    let server = start_tls_server(&authority, "server", &[]);
    let (port, ca) = (server.port(), authority.file("ca.pem"));
    let url = format!("postgres://postgres@db.test:{port}/postgres?hostaddr=127.0.0.1&sslmode=verify-full&ca={ca}");
    init(&url).await.unwrap();
    let (holder, waiter) = (try_open(&url).await.unwrap(), try_open(&url).await.unwrap());
    let claim = Claim::new(name("job"), LONG_TTL);
    grant(&*holder, &claim).await;
    let waiting = tokio::spawn(async move { locks(&waiter).lock("job").acquire().await.map(drop) });
    eventually("a waiter", async || equal(server.psql("select waited_for from leasehold"), "t")).await;
    lock_core::LockStore::release(&*holder, &claim, Duration::ZERO).await.unwrap();
    tokio::time::timeout(lock_testkit::WAIT_TIMEOUT, waiting).await.unwrap().unwrap().unwrap();
}
