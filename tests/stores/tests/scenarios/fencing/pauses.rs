//! The examples of the fencing guides, with a holder that is paused at each of its await points in turn.

use std::fs;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::task::Poll;
use std::time::Duration;

use futures_util::future::maybe_done;
use leasehold::object_store::FencedObjects;
use leasehold::{Fence, FencedGuard};
use lock_testkit::fixture::unique_postgres_url;
use lock_testkit::{RedisServer, bounded};
use object_store::ObjectStoreExt;
use object_store::memory::InMemory;
use object_store::throttle::{ThrottleConfig, ThrottledStore};
use sqlx::{Connection, PgConnection};
use tokio::net::TcpListener;
use tokio::time::{sleep, timeout};

use super::{Record, Result, add_fee, add_line, consume, holders, pay, publish, replace, send_mail, set_stock};

#[allow(dead_code, reason = "the tests of the examples run its main function")]
#[path = "../../../../../examples/http_fence.rs"]
mod http_fence;

/// A holder that is paused inside the fence keeps the next one waiting, so a pause needs a limit.
const MAX_PAUSE: Duration = Duration::from_millis(100);
const SLOW_WORK: Duration = Duration::from_millis(20);

/// Pauses a write before its first poll, and one poll later in each round, until it ends before its pause.
#[derive(Default)]
struct Pauses {
    polls: usize,
    is_done: bool,
}

impl Pauses {
    /// Runs `next`, which must succeed, while `late` is paused. Returns true if `late` succeeded too.
    async fn overtake(&mut self, late: impl Future<Output = Result>, next: impl Future<Output = Result>) -> bool {
        let mut late = pin!(maybe_done(late));
        let mut next = pin!(maybe_done(next));
        let mut polls_left = self.polls;
        let until_pause = poll_fn(|context| {
            if polls_left > 0 {
                polls_left -= 1;
                self.is_done = late.as_mut().poll(context).is_ready();
            }
            if self.is_done || polls_left == 0 { Poll::Ready(()) } else { Poll::Pending }
        });
        until_pause.await;
        self.polls += 1;

        let _ = timeout(MAX_PAUSE, next.as_mut()).await;
        bounded("both writes", async { tokio::join!(late.as_mut(), next.as_mut()) }).await;
        let late = late.take_output().unwrap();
        next.take_output().unwrap().expect("the current holder failed");
        assert!(late.is_ok() || !self.is_done, "a holder failed before it was overtaken: {late:?}");
        late.is_ok()
    }

    /// Like `overtake`, for writes that add "late " and "next " to a log.
    async fn expected_log(
        &mut self,
        late: impl Future<Output = Result>,
        next: impl Future<Output = Result>,
    ) -> &'static str {
        if self.overtake(late, next).await { "late next " } else { "next " }
    }
}

#[tokio::test]
async fn file() -> Result {
    let (late, next) = holders("ledger").await?;
    let mut pauses = Pauses::default();
    while !pauses.is_done {
        let directory = tempfile::tempdir()?;
        let ledger = directory.path().join("ledger");
        fs::write(&ledger, "")?;
        let write =
            async |guard, line| add_line(&Fence::open(ledger.with_extension("fence"))?, &ledger, guard, line).await;
        let expected = pauses.expected_log(write(&late, "late "), write(&next, "next ")).await;
        assert_eq!(fs::read_to_string(&ledger)?, expected);
    }
    Ok(())
}

#[tokio::test]
async fn http_service() -> Result {
    let (late, next) = holders("ledger").await?;
    let mut pauses = Pauses::default();
    while !pauses.is_done {
        let ledger = Arc::new(Mutex::new(String::new()));
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let url = format!("http://{}/ledger", listener.local_addr()?);
        tokio::spawn(axum::serve(listener, http_fence::service(Fence::in_memory(), ledger.clone())).into_future());
        let write = async |guard, text| -> Result {
            http_fence::request(guard, &url, text).send().await?.error_for_status()?;
            Ok(())
        };
        pauses.overtake(write(&late, "late"), write(&next, "next")).await;
        assert_eq!(*ledger.lock().unwrap(), "next");
    }
    Ok(())
}

#[tokio::test]
async fn postgres_transaction() -> Result {
    let (late, next) = holders("invoice").await?;
    let url = unique_postgres_url();
    let mut first = PgConnection::connect(&url).await?;
    let mut second = PgConnection::connect(&url).await?;
    sqlx::raw_sql(leasehold::postgres::FENCE_SQL).execute(&mut first).await?;
    let schema = "create table invoice as select 0 as payments, 0 as writer;
        create function sign() returns trigger language plpgsql as $$ begin new.writer = pg_backend_pid(); return new; end $$;
        create trigger sign before update on invoice for each row execute function sign()";
    sqlx::raw_sql(schema).execute(&mut first).await?;
    let mut pauses = Pauses::default();
    while !pauses.is_done {
        sqlx::raw_sql("delete from fence_marks; update invoice set payments = 0").execute(&mut first).await?;
        let has_late_paid = pauses.overtake(pay(&mut first, &late), pay(&mut second, &next)).await;
        let read = sqlx::query_as("select payments, writer = pg_backend_pid() from invoice");
        let (payments, is_next_last): (i32, bool) = read.fetch_one(&mut second).await?;
        assert_eq!((payments, is_next_last), (1 + i32::from(has_late_paid), true));
    }
    Ok(())
}

#[tokio::test]
async fn postgres_check_and_set() -> Result {
    // Both guards stay valid, as if the pause always followed the last check.
    let (_, late) = holders("account").await?;
    let (_, next) = holders("account").await?;
    let url = unique_postgres_url();
    let mut first = PgConnection::connect(&url).await?;
    let mut second = PgConnection::connect(&url).await?;
    sqlx::raw_sql("create table account as select 42 as id, '' as holder, 0 as balance").execute(&mut first).await?;
    let mut pauses = Pauses::default();
    while !pauses.is_done {
        sqlx::raw_sql("update account set balance = 100").execute(&mut first).await?;
        let charge_next = async {
            // The late claim can displace the current holder once.
            match add_fee(&mut second, &next, 10).await {
                Ok(()) => Ok(()),
                Err(_) => add_fee(&mut second, &next, 10).await,
            }
        };
        let has_late_charged = pauses.overtake(add_fee(&mut first, &late, 1), charge_next).await;
        let balance: i32 = sqlx::query_scalar("select balance from account").fetch_one(&mut first).await?;
        assert_eq!(balance, 90 - i32::from(has_late_charged));
    }
    Ok(())
}

#[tokio::test]
async fn redis_key() -> Result {
    let (late, next) = holders("stock").await?;
    let server = RedisServer::start(&[]);
    let client = redis::Client::open(server.url())?;
    let config = redis::AsyncConnectionConfig::new().set_connection_timeout(None).set_response_timeout(None);
    let mut first = client.get_multiplexed_async_connection_with_config(&config).await?;
    let mut second = client.get_multiplexed_async_connection_with_config(&config).await?;
    let mut pauses = Pauses::default();
    while !pauses.is_done {
        server.cli(&["FLUSHALL"]);
        pauses.overtake(set_stock(&mut first, &late, 1), set_stock(&mut second, &next, 2)).await;
        assert_eq!(server.cli(&["GET", "stock"]), "2");
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn object() -> Result {
    let (late, next) = holders("report").await?;
    let latency = Duration::from_millis(1);
    let config = ThrottleConfig { wait_get_per_call: latency, wait_put_per_call: latency, ..ThrottleConfig::default() };
    let mut pauses = Pauses::default();
    while !pauses.is_done {
        let store = Arc::new(ThrottledStore::new(InMemory::new(), config));
        let objects = FencedObjects::new(store.clone());
        pauses.overtake(publish(&objects, &late, 1), publish(&objects, &next, 2)).await;
        let report = store.get(&"report.json".into()).await?.bytes().await?;
        assert_eq!(serde_json::from_slice::<serde_json::Value>(&report)?["rows"], 2);
    }
    Ok(())
}

async fn record(log: Arc<Mutex<String>>, word: &'static str, work: Duration) -> Result {
    sleep(work).await;
    log.lock().unwrap().push_str(word);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn message_queue() -> Result {
    let (late, next) = holders("orders").await?;
    let mut pauses = Pauses::default();
    while !pauses.is_done {
        let fence = Fence::in_memory();
        let log = Arc::new(Mutex::new(String::new()));
        let deliver = async |guard: &FencedGuard, word, work| {
            let message = serde_json::json!({ "lease": guard.sequencer(), "amount": 1 }).to_string();
            consume(&fence, &message, |_| record(log.clone(), word, work)).await
        };
        let expected =
            pauses.expected_log(deliver(&late, "late ", SLOW_WORK), deliver(&next, "next ", Duration::ZERO)).await;
        assert_eq!(*log.lock().unwrap(), expected);
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn third_party_api() -> Result {
    let (late, next) = holders("newsletter").await?;
    let mut pauses = Pauses::default();
    while !pauses.is_done {
        let fence = Fence::in_memory();
        let log = Arc::new(Mutex::new(String::new()));
        let late = send_mail(&fence, &late, record(log.clone(), "late ", SLOW_WORK));
        let next = send_mail(&fence, &next, record(log.clone(), "next ", Duration::ZERO));
        let expected = pauses.expected_log(late, next).await;
        assert_eq!(*log.lock().unwrap(), expected);
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn versioned_record() -> Result {
    let (late, next) = holders("leader").await?;
    let mut pauses = Pauses::default();
    while !pauses.is_done {
        let stored = Mutex::new(Record { version: 0, fence: String::new(), value: String::new() });
        let write = async |guard, value| -> Result {
            loop {
                let replacement = replace(&stored.lock().unwrap(), guard, value)?;
                sleep(SLOW_WORK).await;
                let mut stored = stored.lock().unwrap();
                if stored.version + 1 == replacement.version {
                    *stored = replacement;
                    return Ok(());
                }
            }
        };
        pauses.overtake(write(&late, "late"), write(&next, "next")).await;
        assert_eq!(stored.lock().unwrap().value, "next");
    }
    Ok(())
}
