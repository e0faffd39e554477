//! Local imitations of managed services.

use lock_core::{Claim, ErrorKind, LockStore as _};
use lock_testkit::{PgBouncer, PostgresServer};

use crate::fixture::{LONG_TTL, as_app, codes, grant, init, name, open, refusal, server_with_app, try_open, warnings};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rds_has_no_superuser_and_no_create_on_public() {
    let server = PostgresServer::start(&[]);
    server
        .psql("create role app login; create schema svc authorization app; revoke create on schema public from public");
    let url = format!("{}?table=svc.leasehold", as_app(&server.url()));
    init(&url).await.unwrap();
    init(&url).await.unwrap();
    assert_eq!(refusal(&url).await, None);
    let store = open(&url).await;
    grant(&*store, &Claim::new(name("job"), LONG_TTL)).await;
    assert_eq!(warnings(&*store).await, []);
    let denied = init(&as_app(&server.url())).await.unwrap_err();
    assert!(denied.kind() == ErrorKind::Denied && denied.to_string().contains("CREATE"), "{denied}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn supabase_has_a_replication_role_and_opens_new_tables_to_its_api() {
    let server = PostgresServer::start(&[]);
    server.psql(
        "create role app login; create role anon; create role other login; create role feeds login replication;
         grant anon to app; grant create on schema public to app;
         alter default privileges for role app in schema public grant all on tables to anon",
    );
    init(&as_app(&server.url())).await.unwrap();
    let url = format!("{}?failover=none", as_app(&server.url()));
    let found = warnings(&*open(&url).await).await;
    assert!(codes(&found) == ["access"] && found[0].text.contains("anon"), "{found:?}");
    let facts = open(&as_app(&server.url())).await.facts();
    let standby = facts.iter().find(|fact| !fact.holds()).unwrap();
    assert!(standby.reason.contains("replication role") && standby.remedy.contains("failover=none"), "{standby:?}");
    assert_eq!(refusal(&url).await, None);

    server.psql("grant all on all tables in schema public to other");
    let other = url.replace("app@", "other@");
    for table in ["leasehold_shares", "leasehold", "leasehold_meta"] {
        server.psql(&format!("alter table {table} enable row level security"));
        let error = try_open(&other).await.unwrap_err();
        assert!(error.to_string().contains("row-level security"), "{table}: {error}");
        server.psql(&format!("create policy locks on {table} to other using (true)"));
    }
    grant(&*open(&other).await, &Claim::new(name("job"), LONG_TTL)).await;
    assert_eq!(warnings(&*open(&url).await).await, []);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn neon_has_fsync_off_and_durable_storage() {
    let server = server_with_app(&["fsync=off"]).await;
    let url = as_app(&server.url());
    assert!(refusal(&url).await.is_some());
    let found = warnings(&*open(&url).await).await;
    assert!(found[0].text.contains("durable=true"), "{found:?}");
    let declared = format!("{url}?durable=true");
    assert_eq!(refusal(&declared).await, None);
    let findings = open(&declared).await.diagnose().await.unwrap();
    assert!(findings.iter().any(|finding| finding.text.contains("declared by durable=true")), "{findings:?}");
    server.psql("alter table leasehold set unlogged");
    assert!(refusal(&declared).await.is_some(), "no storage keeps an unlogged table");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wrong_pgbouncer_login_is_a_permanent_error() {
    let server = server_with_app(&[]).await;
    let pooler = PgBouncer::start_with_passwords(&server);
    let url = |login: &str, database: &str| format!("postgres://{login}@127.0.0.1:{}/{database}", pooler.port());
    try_open(&url("app:secret", "postgres")).await.unwrap();
    for (url, kind) in [
        (url("app:wrong", "postgres"), ErrorKind::Denied),
        (url("nobody:secret", "postgres"), ErrorKind::Denied),
        (url("app:secret", "missing"), ErrorKind::InvalidConfig),
    ] {
        let error = try_open(&url).await.unwrap_err();
        assert_eq!(error.kind(), kind, "{url}: {error}");
    }
}
