//! The fence statement that fails instead of returning no row, and `enter_fence` during a move between stores.

use std::time::Duration;

use lock_core::{Claim, LockStore};
use sqlx::AssertSqlSafe;

use crate::fixture::{LONG_TTL, Table, grant, name};
use crate::scene::{Scene, until_blocking};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn demand_fails_where_check_returns_no_row() {
    let table = Table::new().await;
    let store = table.open().await;
    let claim = Claim::new(name("job"), LONG_TTL);
    let token = grant(&*store, &claim).await;
    let demand = |holder: String| {
        let sql = store.fence_condition().demand().replace("$1", "'job'").replace("$2", &token.number().to_string());
        table.server.try_psql(&sql.replace("$3", &format!("'{holder}'")))
    };
    assert_eq!(demand(claim.holder().to_string()), Ok("1".to_owned()));
    store.release(&claim, Duration::ZERO).await.unwrap();
    let refused = demand(claim.holder().to_string()).unwrap_err();
    assert!(refused.contains("division by zero"), "{refused}");
}

/// Installs `enter_fence` in the schema of the scene's table, and returns that schema.
async fn install(scene: &Scene) -> &str {
    let schema = scene.table.name.split('.').next().unwrap();
    scene.sql(&format!("set local search_path = {schema}; {}", lock_postgres::FENCE_SQL)).await;
    schema
}

async fn enters(scene: &Scene, schema: &str, token: &str) -> bool {
    let call = AssertSqlSafe(format!("select {schema}.enter_fence('job', '{token}')"));
    let Err(error) = sqlx::raw_sql(call).execute(&scene.pool).await else { return true };
    assert_eq!(error.as_database_error().and_then(|error| error.code()).as_deref(), Some("LATE0"), "{error}");
    false
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn enter_fence_keeps_the_marks_of_both_realms_through_a_move() {
    let scene = Scene::new().await;
    let schema = install(&scene).await;
    let adopt = async |realm| scene.sql(&format!("call {schema}.adopt_fence_realm('{realm}', '')")).await;
    assert!(enters(&scene, schema, "x.7.old").await);
    adopt("new").await;
    for (token, expected) in [
        ("x.8.old", false),
        ("x.3.new", true),
        ("s.6.new", true),
        ("s.4.new", true),
        ("x.5.new", false),
        ("s.2.new", false),
    ] {
        assert_eq!(enters(&scene, schema, token).await, expected, "{token}");
    }
    adopt("old").await;
    for (token, expected) in [("x.6.old", false), ("x.7.old", false), ("x.8.old", true)] {
        assert_eq!(enters(&scene, schema, token).await, expected, "{token} after moving back");
    }
    let other_lock = scene.table.server.try_psql(&format!("select {schema}.enter_fence('job', 'ls1.x.9.old.other.7')"));
    assert!(other_lock.as_ref().is_err_and(|error| error.contains("for another lock")), "{other_lock:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn enter_fence_refuses_a_moving_holder_that_waited_for_a_later_one() {
    let scene = Scene::new().await;
    let schema = install(&scene).await;
    let earlier = "x.7.old+x.1.new";
    assert!(enters(&scene, schema, earlier).await);
    // The later holder has locked the marks, and writes them only after the earlier one has arrived.
    let mut later = scene.begin(&format!("select from {schema}.fence_marks for update")).await;
    let overtaking = async {
        until_blocking(&mut later).await;
        let call = format!("select {schema}.enter_fence('job', 'x.8.old+x.2.new')");
        sqlx::raw_sql(AssertSqlSafe(call)).execute(&mut *later).await.unwrap();
        later.commit().await.unwrap();
    };
    let (has_entered, ()) = tokio::join!(enters(&scene, schema, earlier), overtaking);
    assert!(!has_entered, "the earlier holder entered after the later one");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn installation_waits_for_another_replicas() {
    let scene = Scene::new().await;
    let schema = scene.table.name.split('.').next().unwrap();
    let script = format!("set local search_path = {schema}; {}", lock_postgres::FENCE_SQL);
    // The second round is a restart, which replaces the routines.
    for _ in 0..2 {
        let mut first = scene.begin(&script).await;
        let finishing = async {
            until_blocking(&mut first).await;
            first.commit().await.unwrap();
        };
        tokio::join!(install(&scene), finishing);
    }
    assert!(enters(&scene, schema, "x.1.a").await);
}

#[cfg(feature = "sqlx-pool")]
mod from_rust {
    use lock_core::{ErrorKind, Holder, Result, Sequencer};
    use lock_postgres::{enter_fence, enter_fence_in};

    use super::*;

    fn holder(token: &str) -> Sequencer {
        Sequencer::new(name("счёт/4.2'"), token.parse().unwrap(), Holder::fresh())
    }

    async fn enter(scene: &Scene, schema: &str, token: &str) -> Result<()> {
        let mut transaction = scene.pool.begin().await.unwrap();
        enter_fence_in(schema, &mut transaction, holder(token)).await?;
        transaction.commit().await.unwrap();
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn refusal_names_its_cause() {
        let scene = Scene::new().await;
        let quoted = r#""Odd"" name""#;
        scene
            .sql(&format!("create schema {quoted}; set local search_path = {quoted}; {}", lock_postgres::FENCE_SQL))
            .await;
        enter(&scene, "Odd\" name", "x.8.a").await.unwrap();
        for (token, cause, other) in [("x.7.a", "later holder", "realm"), ("x.9.b", "another realm than a", "later")] {
            let error = enter(&scene, "Odd\" name", token).await.unwrap_err();
            let text = error.to_string();
            assert!(error.kind() == ErrorKind::Fenced && text.contains(cause) && !text.contains(other), "{error:?}");
            assert!(!text.contains("pass the sequencer"), "{text}");
        }
        let bare_token = scene.table.server.try_psql(&format!("select {quoted}.enter_fence('счёт/4.2''', 'x.9.b')"));
        assert!(bare_token.as_ref().is_err_and(|error| error.contains("pass the sequencer")), "{bare_token:?}");
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn serialization_failure_of_the_current_holder_is_retryable() {
        let scene = Scene::new().await;
        let schema = install(&scene).await;
        let begin =
            format!("set transaction isolation level repeatable read; set local search_path = {schema}; select");
        let mut transaction = scene.begin(&begin).await;
        enter(&scene, schema, "x.8.a").await.unwrap();
        let error = enter_fence(&mut transaction, holder("x.8.a")).await.unwrap_err();
        assert!(error.is_retryable() && error.to_string().contains("repeat the transaction"), "{error:?}");
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn missing_fence_or_privilege_is_no_refusal() {
        let scene = Scene::new().await;
        for schema in ["", "missing", "pg_catalog"] {
            let error = enter(&scene, schema, "x.1.a").await.unwrap_err();
            assert!(error.kind() == ErrorKind::InvalidConfig && error.to_string().contains("fence.sql"), "{error:?}");
        }
        let schema = install(&scene).await;
        let mut transaction = scene.begin("create role unfenced; set local role unfenced").await;
        let error = enter_fence_in(schema, &mut transaction, holder("x.1.a")).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Denied, "{error}");
    }
}
