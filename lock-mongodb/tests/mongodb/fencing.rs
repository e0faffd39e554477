//! The MongoDB fences of `docs/guides/other-fences.md`, on a replica set and with locks from another store.
//!
//! A test in `tests/stores` checks that the page shows these functions unchanged.

use lock_core::testing::TestStore;
use lock_core::{Error, ErrorKind, FenceMarks, FencedGuard, LossReason};
use lock_testkit::{Proxy, Server as _, eventually};
use mongodb::bson::{Bson, Document, doc};
use mongodb::error::{Error as DriverError, TRANSIENT_TRANSACTION_ERROR};
use mongodb::options::{ReadConcern, WriteConcern};
use mongodb::{Client, ClientSession, Collection, Database};

use crate::fixture::shared_replica_set;

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

async fn set_fields(orders: &Collection<Document>, id: i64, guard: &FencedGuard, fields: Document) -> Result<Document> {
    loop {
        let order = orders.find_one(doc! { "_id": id }).await?.ok_or("no such order")?;
        let seen = match order.get("fence") {
            None | Some(Bson::Null) => None,
            Some(_) => Some(order.get_str("fence")?),
        };
        let marks = seen.unwrap_or("").parse::<FenceMarks>()?.admit(guard.token())?; // fails if the token is stale
        let mut fields = fields.clone();
        fields.insert("fence", marks.to_string());
        let update = orders.find_one_and_update(doc! { "_id": id, "fence": seen }, doc! { "$set": fields });
        if let Some(previous) = update.write_concern(WriteConcern::majority()).await? {
            return Ok(previous);
        }
    }
}

async fn begin_fenced(database: &Database, guard: &FencedGuard) -> Result<ClientSession> {
    let mut session = database.client().start_session().await?;
    session.start_transaction().read_concern(ReadConcern::snapshot()).write_concern(WriteConcern::majority()).await?;
    let fences = database.collection::<Document>("fence_marks");
    let id = doc! { "_id": guard.name().as_str() };
    let seen = match fences.find_one(id.clone()).session(&mut session).await? {
        Some(fence) => fence.get_str("marks")?.parse()?,
        None => FenceMarks::default(),
    };
    let marks = seen.admit(guard.token())?; // fails if the token is stale
    let enter = doc! { "$set": { "marks": marks.to_string() }, "$inc": { "entries": 1 } };
    fences.update_one(id, enter).upsert(true).session(&mut session).await?;
    Ok(session)
}

const ORDER: i64 = 42;

/// A holder that has lost its lease and its successor, in a new realm.
async fn holders() -> Result<(FencedGuard, FencedGuard)> {
    let store = TestStore::new();
    let stale = store.locks().lock("orders").acquire().await?;
    assert!(store.lose("orders", LossReason::Expired));
    Ok((stale, store.locks().lock("orders").acquire().await?))
}

/// A holder whose number alone would pass a fence that has admitted `admitted`.
async fn holder_in_another_realm(admitted: &FencedGuard) -> Result<FencedGuard> {
    let (_, foreign) = holders().await?;
    assert!(foreign.token().number() >= admitted.token().number());
    Ok(foreign)
}

async fn database_at(port: u16, name: &str) -> Result<Database> {
    let url = format!("mongodb://127.0.0.1:{port}/?directConnection=true");
    Ok(Client::with_uri_str(url).await?.database(name))
}

/// A database with one order and no marks.
async fn with_order(name: &str) -> Result<(Database, Collection<Document>)> {
    let database = database_at(shared_replica_set().ports()[0], name).await?;
    let orders = database.collection("orders");
    orders.insert_one(doc! { "_id": ORDER, "by": "nobody" }).await?;
    Ok((database, orders))
}

async fn last_writer(orders: &Collection<Document>) -> Result<String> {
    Ok(orders.find_one(doc! { "_id": ORDER }).await?.unwrap().get_str("by")?.to_owned())
}

#[track_caller]
fn assert_fenced<T>(result: Result<T>) {
    let Err(error) = result else { panic!("the fence admitted the holder") };
    assert_eq!(error.downcast_ref().map(Error::kind), Some(ErrorKind::Fenced), "{error}");
}

fn is_transient<T>(result: &Result<T>) -> bool {
    let Err(error) = result else { return false };
    error.downcast_ref::<DriverError>().is_some_and(|error| error.contains_label(TRANSIENT_TRANSACTION_ERROR))
}

async fn write_and_commit(database: &Database, mut session: ClientSession, writer: &str) -> Result {
    let orders = database.collection::<Document>("orders");
    orders.update_one(doc! { "_id": ORDER }, doc! { "$set": { "by": writer } }).session(&mut session).await?;
    Ok(session.commit_transaction().await?)
}

/// Repeats the attempt after a transient error, as the page says.
async fn with_retries<T>(attempt: impl AsyncFn() -> Result<T>) -> Result<T> {
    eventually("a transaction without a conflict", async || {
        let result = attempt().await;
        if is_transient(&result) { None } else { Some(result) }
    })
    .await
}

async fn transact(database: &Database, guard: &FencedGuard, writer: &str) -> Result {
    with_retries(async || write_and_commit(database, begin_fenced(database, guard).await?, writer).await).await
}

#[tokio::test]
async fn document_rejects_a_stale_holder() -> Result {
    let (_, orders) = with_order("document-stale").await?;
    let (stale, next) = holders().await?;
    set_fields(&orders, ORDER, &stale, doc! { "by": "first" }).await?;
    // Reading enters the fence too.
    assert_eq!(set_fields(&orders, ORDER, &next, doc! {}).await?.get_str("by")?, "first");
    assert_fenced(set_fields(&orders, ORDER, &stale, doc! { "by": "stale" }).await);
    assert_eq!(last_writer(&orders).await?, "first");
    // The second write changes nothing, which is no rejection.
    for _ in 0..2 {
        set_fields(&orders, ORDER, &next, doc! { "by": "next" }).await?;
    }
    assert_eq!(last_writer(&orders).await?, "next");
    Ok(())
}

/// serde stores an empty `Option` as null.
#[tokio::test]
async fn document_with_null_marks_has_none() -> Result {
    let (_, orders) = with_order("document-null").await?;
    orders.update_one(doc! { "_id": ORDER }, doc! { "$set": { "fence": null } }).await?;
    let (stale, next) = holders().await?;
    set_fields(&orders, ORDER, &next, doc! {}).await?;
    assert_fenced(set_fields(&orders, ORDER, &stale, doc! {}).await);
    Ok(())
}

#[tokio::test]
async fn document_rejects_another_realm() -> Result {
    let (_, orders) = with_order("document-realm").await?;
    let (first, _) = holders().await?;
    set_fields(&orders, ORDER, &first, doc! {}).await?;
    assert_fenced(set_fields(&orders, ORDER, &holder_in_another_realm(&first).await?, doc! {}).await);
    Ok(())
}

#[tokio::test]
async fn missing_document_is_neither_created_nor_taken_for_a_stale_holder() -> Result {
    let (_, orders) = with_order("document-missing").await?;
    let (_, guard) = holders().await?;
    let error = set_fields(&orders, ORDER + 1, &guard, doc! {}).await.unwrap_err();
    assert_eq!(error.to_string(), "no such order");
    assert_eq!(orders.count_documents(doc! {}).await?, 1);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn document_rejects_a_write_that_was_delayed_after_its_check() -> Result {
    for has_marks in [false, true] {
        let (database, orders) = with_order(&format!("document-delayed-{has_marks}")).await?;
        let (stale, next) = holders().await?;
        if has_marks {
            set_fields(&orders, ORDER, &stale, doc! {}).await?;
        }
        let proxy = Proxy::to(shared_replica_set().ports()[0]);
        proxy.hold_at("findAndModify");
        let delayed = database_at(proxy.port(), database.name()).await?.collection("orders");
        let late_write = tokio::spawn(async move { set_fields(&delayed, ORDER, &stale, doc! { "by": "stale" }).await });
        eventually("the stale holder's write", async || proxy.is_holding()).await;

        set_fields(&orders, ORDER, &next, doc! { "by": "next" }).await?;
        proxy.forward();
        assert_fenced(late_write.await?);
        assert_eq!(last_writer(&orders).await?, "next");
    }
    Ok(())
}

#[tokio::test]
async fn transaction_rejects_another_realm() -> Result {
    let (database, _) = with_order("transaction-realm").await?;
    let (first, _) = holders().await?;
    transact(&database, &first, "first").await?;
    assert_fenced(transact(&database, &holder_in_another_realm(&first).await?, "foreign").await);
    Ok(())
}

/// In its second transaction, a holder's marks are already stored.
#[tokio::test]
async fn holder_that_is_paused_in_its_second_transaction_cannot_commit_after_the_next() -> Result {
    let (database, orders) = with_order("transaction-paused").await?;
    let (stale, next) = holders().await?;
    transact(&database, &stale, "first").await?;
    let paused = with_retries(async || begin_fenced(&database, &stale).await).await?;
    assert!(is_transient(&begin_fenced(&database, &next).await), "the next holder entered beside the paused one");

    // The server would abort it after a minute.
    database.client().database("admin").run_command(doc! { "killSessions": [paused.id()] }).await?;
    transact(&database, &next, "next").await?;
    write_and_commit(&database, paused, "stale").await.unwrap_err();
    assert_fenced(transact(&database, &stale, "stale").await);
    assert_eq!(last_writer(&orders).await?, "next");
    Ok(())
}

/// Transactions that each create `fence_marks` do not conflict until they commit.
#[tokio::test]
async fn only_one_of_two_first_transactions_commits() -> Result {
    let (database, _) = with_order("transaction-first").await?;
    let (stale, next) = holders().await?;
    let paused = with_retries(async || begin_fenced(&database, &stale).await).await?;
    let overtaking: Result = async { Ok(begin_fenced(&database, &next).await?.commit_transaction().await?) }.await;
    let late = write_and_commit(&database, paused, "stale").await;
    assert!(is_transient(&overtaking) || is_transient(&late), "{overtaking:?}, {late:?}");
    transact(&database, &next, "next").await
}
