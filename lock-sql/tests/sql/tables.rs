//! Creating the tables, and their realm.

use lock_conformance::steps::{grant, name, warnings};
use lock_core::{Claim, Severity};

use crate::fixture::{LONG_TTL, Table, init, on_both_servers, open, registry};
use crate::server::Server;

async fn repeated_or_concurrent_init_changes_nothing<S: Server>() {
    let table = Table::<S>::new().await;
    let store = table.open().await;
    let claim = Claim::new(name("job"), LONG_TTL);
    let token = grant(&*store, &claim).await;
    let tasks: Vec<_> = (0..6)
        .map(|_| {
            let url = format!("{}?table={}", table.server.url(), table.name);
            tokio::spawn(async move { init(&url).await })
        })
        .collect();
    for task in tasks {
        task.await.unwrap();
    }
    let again = table.open().await;
    assert_eq!(again.realm(), store.realm());
    assert_eq!(grant(&*again, &claim).await, token);
}

async fn printed_script_creates_the_tables<S: Server>() {
    let server = S::shared();
    let url = format!("{}?table={}", server.url(), S::QUALIFIED_TABLE);
    let script = registry().init_script(&url.parse().unwrap()).unwrap().unwrap();
    server.sql(&script);
    server.sql(&script);
    grant(&*open(&url).await, &Claim::new(name("job"), LONG_TTL)).await;
}

async fn diagnosis_reports_a_changed_realm<S: Server>() {
    let table = Table::<S>::new().await;
    let (store, other) = (table.open().await, table.open().await);
    other.new_realm().await.unwrap();
    let found: Vec<_> = warnings(&*store).await.iter().map(|finding| (finding.severity, finding.code)).collect();
    assert_eq!(found, [(Severity::Error, "realm")]);
    assert_eq!(warnings(&*other).await, []);
}

/// A job must not look as if it had never run.
async fn missing_table_is_not_a_missing_run_record<S: Server>() {
    let table = Table::<S>::new().await;
    let store = table.open().await;
    table.server.sql(&format!("alter table {0}_shares rename to {0}_moved", table.name));
    store.run_store().unwrap().read_runs(&name("job")).await.unwrap_err();
}

on_both_servers! {
    missing_table_is_not_a_missing_run_record,
    repeated_or_concurrent_init_changes_nothing,
    printed_script_creates_the_tables,
    diagnosis_reports_a_changed_realm,
}
