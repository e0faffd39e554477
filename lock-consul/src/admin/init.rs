//! [`connect`]: from the settings to a store that is ready.

use futures_util::future::try_join;
use lock_core::{Clock, Error, ErrorKind, Result};

use crate::admin::guarantees::{Facts, Probes};
use crate::client::{CallKind, Client};
use crate::config::ConsulConfig;
use crate::layout::keys::KeyLayout;
use crate::layout::kv::KvOp;
use crate::layout::ttl::TtlRange;
use crate::protocol::Backend;
use crate::protocol::realm::RealmMark;

pub(crate) async fn connect(config: &ConsulConfig, clock: &Clock) -> Result<Backend> {
    let (client, layout) = (Client::new(config)?, KeyLayout::new(config.prefix.clone()));
    let keys = async {
        let mark = RealmMark::load_or_create(&client, &layout.realm_key()).await?;
        Ok::<_, Error>((mark, may_withdraw(&client, &layout).await))
    };
    let probes = Probes { client: &client, deadline: None };
    let probed = async { Ok(Facts::probe(probes, config.durable).await) };
    // Without the realm, the remaining probes are not worth their timeouts.
    let ((facts, ttl_range), (mark, shares_sessions)) = try_join(probed, keys).await?;
    let ttl_range = match ttl_range {
        // A client agent opens no sessions in another datacenter, but locks can be inspected through it.
        Err(error) if error.kind() == ErrorKind::InvalidConfig => TtlRange::DEFAULT,
        range => range?,
    };
    Ok(Backend::new(config, client, clock, mark, ttl_range, facts, shares_sessions))
}

/// False if the token is limited to some names, and may not write the keys that withdraw requests. The
/// check writes nothing, but needs the same privilege.
async fn may_withdraw(client: &Client, layout: &KeyLayout) -> bool {
    let ops = [KvOp::check_absent(&layout.withdrawal_key("", 0))];
    let checked = client.transact(CallKind::Request, "checking privileges", &ops, true).await;
    !checked.is_err_and(|error| error.kind() == ErrorKind::Denied)
}
