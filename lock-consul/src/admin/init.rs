//! Connecting: probes the datacenter, and creates the realm if there is none.

use std::sync::{Arc, OnceLock};

use futures_util::future::{BoxFuture, try_join};
use lock_core::{Clock, Error, ErrorKind, Evidence, Result};

use super::guarantees::{Facts, Probes};
use crate::client::{CallKind, Client};
use crate::config::ConsulConfig;
use crate::layout::keys::Keys;
use crate::layout::kv::KvOp;
use crate::layout::ttl::TtlRange;
use crate::protocol::Context;
use crate::protocol::realm::RealmMark;

pub(crate) fn connect<'a>(config: &'a ConsulConfig, clock: &'a Clock) -> BoxFuture<'a, Result<(Context, Facts)>> {
    Box::pin(async move {
        let client = Arc::new(Client::new(config)?);
        let keys = Keys::new(&config.prefix);
        let stored = async {
            let mark = RealmMark::load_or_create(&client, &keys.realm_key()).await?;
            // A token for single names may not write withdrawal keys. This check needs the same privilege.
            let ops = [KvOp::check_absent(&keys.withdrawal_key("", 0))];
            let checked = client.transact(CallKind::Request, "checking privileges", &ops, true).await;
            Ok::<_, Error>((mark, !checked.is_err_and(|error| error.kind() == ErrorKind::Denied)))
        };
        let interruption = OnceLock::new();
        let probed = async { Ok(Probes { client: &client, deadline: None, interruption: &interruption }.run().await) };
        // Without the realm, the remaining probes are not worth their timeouts.
        let ((facts, ttl_range), (mark, may_withdraw)) = try_join(probed, stored).await?;
        // The handle would keep the weaker guarantees for ever.
        let has_unknown_fact = facts.all().iter().any(|fact| fact.evidence == Evidence::Unknown);
        if has_unknown_fact && let Some(error) = interruption.get() {
            return Err(error.reworded(error.to_string()));
        }
        // The probes' connections would fill the agent when many processes of a host start within seconds.
        client.close_spare_connections();
        let ttl_range = match ttl_range {
            // A client agent opens no sessions in another datacenter, but locks can be inspected through it.
            Err(error) if error.kind() == ErrorKind::InvalidConfig => TtlRange::DEFAULT,
            // A read-only token opens no sessions either.
            Err(error) if error.kind() == ErrorKind::Denied && !may_withdraw => TtlRange::DEFAULT,
            range => range?,
        };
        Ok((Context::new(client, clock, mark, ttl_range, facts.leaving.holds(), may_withdraw), facts))
    })
}
