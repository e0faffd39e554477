//! What the server promises.

use std::sync::Arc;

use lock_core::{Error, Fact, Fault, Faults, Result};
use mongodb::bson::{Document, doc};

use crate::client::{Client, reply};

pub(crate) const SURVIVES: Faults = Faults::of(&[Fault::Crash, Fault::PowerLoss, Fault::FailOver]);
const CODE: &str = "durability";
const DECLARE: &str = "add durable=true if an acknowledged write survives a crash, a power loss and a failover";

/// Returns the server's `buildInfo`, and fails if its updates are known not to be atomic.
pub(crate) async fn check_server(client: &Arc<Client>) -> Result<Document> {
    let build = client.read(doc! { "buildInfo": 1 }).await?;
    if build.contains_key("ferretdbVersion") {
        let hosts = &client.config.hosts;
        return Err(Error::invalid_config(format!(
            "{hosts} is FerretDB 1, whose conditional updates are not atomic; keep the locks in its PostgreSQL instead"
        )));
    }
    Ok(build)
}

/// What the server shows, whatever the URL declares. It is confirmed only for WiredTiger.
pub(crate) async fn durability(client: &Arc<Client>, build: &Document, has_collection: bool) -> Result<Fact> {
    let fact = if reply::is_router(&client.hello()) {
        Fact::unknown(
            CODE,
            "the shards behind mongos cannot be checked",
            "add durable=true if they use WiredTiger, and the collection is not sharded",
        )
    } else if has_collection {
        engine_of_collection(client).await?
    } else {
        engine_of_build(build)
    };
    Ok(fact.protects(SURVIVES))
}

fn wired_tiger() -> Fact {
    Fact::confirmed(CODE, "the storage engine is WiredTiger, and each write waits for a majority's journals")
}

/// An ordinary user can see the storage engine only in a collection's statistics.
async fn engine_of_collection(client: &Arc<Client>) -> Result<Fact> {
    let pipeline = vec![
        doc! { "$collStats": { "storageStats": {} } },
        doc! { "$match": { "storageStats.wiredTiger": { "$exists": true } } },
        doc! { "$project": { "ns": 1 } },
    ];
    let command = doc! { "aggregate": &client.config.collection, "pipeline": pipeline, "cursor": {} };
    let statistics = match client.read(command).await {
        Ok(statistics) => statistics,
        // An outage must not weaken the guarantees for good.
        Err(error) if error.is_retryable() => return Err(error),
        Err(error) => return Ok(Fact::unknown(CODE, format!("cannot read collStats ({error})"), DECLARE)),
    };
    if reply::batch(&statistics)?.is_empty() {
        return Ok(Fact::unknown(CODE, "the server does not report the storage engine WiredTiger", DECLARE));
    }
    Ok(wired_tiger())
}

/// Without a collection, the engine is known only if the server has no other that stores anything.
fn engine_of_build(build: &Document) -> Fact {
    let mut engines = build.get_array("storageEngines").cloned().unwrap_or_default();
    engines.retain(|engine| engine.as_str() != Some("devnull"));
    if engines == ["wiredTiger".into()] {
        return wired_tiger();
    }
    Fact::unknown(CODE, "the storage engine cannot be seen before the collection exists", "take a lock to create it")
}
