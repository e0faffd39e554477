//! [`Pool`]: one client of the driver, with the store's settings and write concern.
//!
//! Only raw commands are used, because the driver's typed calls retry, and inherit concerns.
//!
//! A connection carries one command at a time, so concurrent reads of records share a query. A read never joins a query
//! that has been sent, which could miss a write that had completed before the read. Each pool batches separately, so
//! that a read on a new pool does not wait for the dead connections of the old one.

use std::sync::Arc;
use std::time::Duration;

use lock_core::kit::{BatchExecutor, Batcher, PendingOp, Priority, TimeoutHint};
use lock_core::{Effect, Error, ErrorExt as _, ErrorKind, Result, StoreUrl};
use mongodb::Database;
use mongodb::bson::{Document, doc};
use mongodb::error::ErrorKind as DriverErrorKind;
use mongodb::options::{ClientOptions, ReadPreference, SelectionCriteria, ServerMonitoringMode};
use tokio::time::{Instant, sleep_until, timeout};

use super::handshakes::Handshakes;
use super::lookup::{self, Found, Lookup};
use super::topology::{Topology, takes_writes};
use super::{errors, reply};
use crate::config::Config;

/// How long the driver looks for a primary. It is short, so that the reason is reported before a call times out.
const SELECTION_TIME: Duration = Duration::from_millis(250);
pub(super) const MAX_CONNECTIONS: u32 = 10;
/// Further reads wait and share the next query, which leaves most connections to the writes of a burst.
const MAX_LOOKUPS_IN_FLIGHT: usize = 4;
/// Longer than the time between a holder's calls.
const MAX_IDLE_TIME: Duration = Duration::from_secs(30);
/// That of MongoDB 5.0.
const MIN_WIRE_VERSION: i32 = 13;

pub(super) struct Pool {
    pub(super) config: Arc<Config>,
    database: Database,
    primary: SelectionCriteria,
    handshakes: Handshakes,
    lookups: Batcher<String, Lookup>,
    pub(super) topology: Topology,
    /// The primary's first reply.
    pub(super) hello: Document,
}

impl Pool {
    /// Finds the primary, and logs in with the credentials in `url`.
    pub(super) async fn open(config: Arc<Config>, url: StoreUrl, timeout_hint: TimeoutHint) -> Result<Arc<Pool>> {
        let limit = config.connect_timeout;
        // This looks up the hosts of a `mongodb+srv` URL.
        let Ok(parsed) = timeout(limit, ClientOptions::parse(url.reveal())).await else {
            return Err(errors::dns_failure(&config, &format!("no answer within {limit:?}")));
        };
        let mut options = parsed.map_err(|error| errors::classify(&config, &error, Effect::None))?;
        configure(&mut options, &config);
        let handshakes = Handshakes::follow(&mut options);
        let topology = Topology::follow(&mut options, timeout_hint);
        let primary = if options.direct_connection == Some(true) {
            // A direct connection ignores the read preference, and would read from a secondary.
            SelectionCriteria::Predicate(Arc::new(|server| takes_writes(server.server_type())))
        } else {
            SelectionCriteria::ReadPreference(ReadPreference::Primary)
        };
        let client =
            mongodb::Client::with_options(options).map_err(|error| errors::classify(&config, &error, Effect::None))?;
        let database = client.database(&config.database);
        let lookups =
            Batcher::new("MongoDB", lookup::MAX_KEYS).with_in_flight(MAX_LOOKUPS_IN_FLIGHT, MAX_LOOKUPS_IN_FLIGHT);
        let mut pool = Pool { config, database, primary, handshakes, lookups, topology, hello: Document::new() };

        pool.hello = pool.first_hello().await?;
        if pool.hello.get_i32("maxWireVersion").unwrap_or_default() < MIN_WIRE_VERSION {
            let hosts = &pool.config.hosts;
            return Err(Error::invalid_config(format!("MongoDB at {hosts} is older than 5.0; upgrade it")));
        }
        Ok(Arc::new(pool))
    }

    pub(super) fn is_standalone(&self) -> bool {
        reply::is_standalone(&self.hello)
    }

    /// Waits for a primary, for as long as one may still appear.
    async fn first_hello(&self) -> Result<Document> {
        let deadline = Instant::now() + self.config.connect_timeout;
        loop {
            let next_attempt = Instant::now() + SELECTION_TIME;
            let reply = self.send(doc! { "hello": 1 }, Effect::None).await;
            let is_unavailable = reply.as_ref().is_err_and(|error| error.kind() == ErrorKind::Unavailable);
            if !is_unavailable || self.topology.have_all_failed() || Instant::now() >= deadline {
                return reply;
            }
            sleep_until(next_attempt).await;
        }
    }

    /// Reads the document with this key.
    pub(super) async fn look_up(self: Arc<Self>, key: String) -> Result<Lookup> {
        Batcher::run(&self, key, Priority::Normal).await
    }

    async fn find(&self, keys: Vec<&str>) -> Result<Found> {
        let answer = self.run(lookup::query(&self.config.collection, keys), Effect::None).await?;
        match Found::parse(&answer)? {
            Some(found) => Ok(found),
            None => Found::nothing(&self.run(doc! { "hello": 1 }, Effect::None).await?),
        }
    }

    /// Runs a command. `effect` is that of a command without a reply, so it is unknown exactly for writes.
    pub(super) async fn run(&self, mut command: Document, effect: Effect) -> Result<Document> {
        command.insert("maxTimeMS", i32::try_from(self.config.response_timeout.as_millis()).unwrap_or(i32::MAX));
        if effect == Effect::None {
            return self.send(command, effect).await;
        }
        command.insert("writeConcern", self.write_concern());
        let reply = self.send(command, effect).await?;
        errors::check_write_concern(&self.config, &reply)?;
        // Only a standalone server omits this. After a restart in the other role, the write concern was the wrong one.
        let is_from_standalone = !reply.contains_key("operationTime");
        if is_from_standalone != self.is_standalone() {
            let hosts = &self.config.hosts;
            let text =
                format!("MongoDB at {hosts} has joined or left a replica set; if this lasts, restart the program");
            return Err(Error::new(ErrorKind::Unavailable, effect, text));
        }
        Ok(reply)
    }

    fn write_concern(&self) -> Document {
        if self.is_standalone() {
            // A standalone 8.x acknowledges a majority write before it has synced, even with `j`.
            doc! { "w": 1, "j": true }
        } else {
            doc! { "w": "majority", "j": true }
        }
    }

    async fn send(&self, command: Document, effect: Effect) -> Result<Document> {
        let config = &self.config;
        let call = self.database.run_command(command).selection_criteria(self.primary.clone());
        // The driver has no timeout for a reply. Dropping the call closes its connection, which frees its place.
        let Ok(reply) = timeout(config.response_timeout, call).await else {
            self.handshakes.outlast(self.database.clone(), config.connect_timeout);
            let error = Error::no_answer(format_args!("MongoDB at {}", config.hosts), config.response_timeout, effect);
            return Err(error.with_timeout_hint(self.topology.timeout_hint.get()));
        };
        reply.map_err(|error| match *error.kind {
            DriverErrorKind::ServerSelection { .. } => self.topology.explain_missing_primary(&config.hosts),
            _ => errors::classify(config, &error, effect),
        })
    }
}

impl BatchExecutor for Pool {
    type Op = String;
    type Reply = Lookup;

    fn batcher(&self) -> &Batcher<String, Lookup> {
        &self.lookups
    }

    async fn execute(self: Arc<Self>, batch: Vec<PendingOp<String, Lookup>>) {
        let keys = batch.iter().map(|pending| pending.op.as_str()).collect();
        let found = match self.find(keys).await {
            Ok(found) => found,
            Err(error) => return PendingOp::reject_all(batch, &error),
        };
        for pending in batch {
            pending.reply.send(Ok(found.get(&pending.op)));
        }
    }
}

/// The driver's futures are not meant to be dropped, so a task finishes a call even without its caller.
pub(super) async fn finish_in_task<T: Send + 'static>(
    call: impl Future<Output = Result<T>> + Send + 'static,
    effect: Effect,
) -> Result<T> {
    match tokio::spawn(call).await {
        Ok(reply) => reply,
        Err(_) => Err(Error::new(ErrorKind::Unavailable, effect, "a call to MongoDB was interrupted")),
    }
}

fn configure(options: &mut ClientOptions, config: &Config) {
    options.app_name.get_or_insert_with(|| "leasehold".to_owned());
    options.connect_timeout = Some(config.connect_timeout);
    options.server_selection_timeout = Some(SELECTION_TIME);
    options.max_pool_size = Some(MAX_CONNECTIONS);
    options.max_idle_time = Some(MAX_IDLE_TIME);
    options.retry_reads = Some(false);
    options.retry_writes = Some(false);
    // Streaming would take a second connection to every member.
    options.server_monitoring_mode = Some(ServerMonitoringMode::Poll);
}
