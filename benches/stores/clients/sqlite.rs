//! Two transactions on a file with the same guarantees: each is one synced write.

use std::cell::RefCell;
use std::sync::{Arc, Mutex};

use rusqlite::{Connection, Statement};

use super::bare::{Bare, Requests};
use crate::worker::{Result, serve};

const TABLE: &str = "pragma journal_mode = wal; pragma synchronous = full;
    create table if not exists bare (name text primary key, holder integer, token integer) strict, without rowid";
const ADD: &str = "insert or ignore into bare values (?, null, 0)";
const ACQUIRE: &str = "update bare set holder = 1, token = token + 1 where name = ? and holder is null";
const RELEASE: &str = "update bare set holder = null where name = ?";

/// The statements of a thread, prepared once. Each is a transaction by itself.
struct Statements {
    add: Statement<'static>,
    acquire: Statement<'static>,
    release: Statement<'static>,
}

thread_local! {
    static STATEMENTS: RefCell<Option<Statements>> = const { RefCell::new(None) };
}

/// The transactions of one client.
#[derive(Clone)]
struct Transactions {
    path: String,
    /// SQLite allows one writer at a time and makes the others sleep, so writers queue here instead.
    writer: Arc<Mutex<()>>,
}

pub(super) async fn work(path: &str) -> Result<()> {
    let transactions = Transactions { path: path.to_owned(), writer: Arc::default() };
    serve(rusqlite::version(), |name| Bare { requests: transactions.clone(), name }).await
}

impl Statements {
    fn prepare(path: &str) -> rusqlite::Result<Statements> {
        // It lives as long as the process.
        let db: &'static Connection = Box::leak(Box::new(Connection::open(path)?));
        db.execute_batch(TABLE)?;
        Ok(Statements { add: db.prepare(ADD)?, acquire: db.prepare(ACQUIRE)?, release: db.prepare(RELEASE)? })
    }
}

impl Transactions {
    fn run<R>(&self, work: impl FnOnce(&mut Statements) -> rusqlite::Result<R>) -> Result<R> {
        let _writer = self.writer.lock().expect("BUG: a panic with the lock");
        STATEMENTS.with_borrow_mut(|statements| {
            let prepared = match statements.take() {
                Some(prepared) => prepared,
                None => Statements::prepare(&self.path)?,
            };
            Ok(work(statements.insert(prepared))?)
        })
    }
}

impl Requests for Transactions {
    type Held = ();

    async fn take(&self, name: &str) -> Result<Option<()>> {
        self.run(|statements| {
            if statements.acquire.execute([name])? == 1 {
                return Ok(Some(()));
            }
            // The lock is held, or its row does not exist yet.
            let is_new = statements.add.execute([name])? == 1;
            Ok((is_new && statements.acquire.execute([name])? == 1).then_some(()))
        })
    }

    async fn unlock(&self, name: &str, (): ()) -> Result<()> {
        self.run(|statements| statements.release.execute([name]).map(drop))
    }
}
