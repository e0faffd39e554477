//! What a store learns when it opens. On a single server that was used before, one round trip tells all of it.

use lock_core::Result;
use lock_core::kit::locked;
use redis::Value;

use super::guarantees::{self, Access};
use crate::client::connect::Connector;
use crate::client::connection::OpeningReplies;
use crate::layout::server_info::ServerInfo;
use crate::protocol::Context;
use crate::protocol::tokens::is_realm_id;

pub(crate) struct Opening {
    pub(crate) servers: Vec<ServerInfo>,
    /// The realm's id and this user's access. `None` if they have to be asked for separately, which also creates a
    /// missing realm and explains a refusal.
    pub(crate) known: Option<(String, Access)>,
}

/// Connects, and probes the servers.
pub(crate) async fn probe(cx: &Context, connector: &Connector) -> Result<Opening> {
    let Some(OpeningReplies { server, answers }) = ask_while_connecting(cx, connector).await? else {
        return Ok(Opening { servers: guarantees::probe(cx).await?, known: None });
    };
    let servers = vec![server];
    guarantees::refuse_replicas(&servers)?;
    Ok(Opening { servers, known: decode(cx, &answers) })
}

/// Returns `None` on a cluster, where the realm's node is not known yet, and if the first attempt to connect failed.
async fn ask_while_connecting(cx: &Context, connector: &Connector) -> Result<Option<OpeningReplies>> {
    if cx.config.is_cluster() {
        return Ok(None);
    }
    // Nothing is written, because the server may yet be refused.
    let mut queries = redis::pipe();
    queries.cmd("GET").arg(cx.keys.realm());
    queries.add_command(Access::call(cx).command);
    *locked(&connector.opening_queries) = Some(queries);
    let connection = cx.client()?.node(0).await?.connection().await?;
    Ok(locked(&connection.opening_replies).take())
}

fn decode(cx: &Context, answers: &[Value]) -> Option<(String, Access)> {
    let [realm_id, access @ Value::Array(_)] = answers else { return None };
    let realm_id = redis::from_redis_value_ref::<String>(realm_id).ok().filter(|id| is_realm_id(id))?;
    let access = Access::decode(cx, redis::from_redis_value_ref(access).ok()?);
    Some((realm_id, access))
}
