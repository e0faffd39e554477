//! `leasehold realm`: shows the store's realm, or starts a new one.

use serde_json::json;

use crate::cli::{Realm, StoreArgs};
use crate::failure::Failure;
use crate::output;

pub(crate) async fn run(args: Realm, store_args: &StoreArgs) -> Result<(), Failure> {
    // During a move, this is the realm that fences adopt.
    let locks = super::prepared_locks(&StoreArgs { ignores_old_store: true, ..store_args.clone() }).await?;
    let before = locks.realm();
    let realm = if args.new { locks.new_realm().await? } else { before.clone() };
    if args.json {
        let before = args.new.then(|| before.as_str().to_owned());
        return output::print_json(json!({ "realm": realm.as_str(), "before": before }));
    }
    output::print(&output::escape(realm.as_str()))?;
    if args.new {
        output::print_notice(&format!("the realm was {before}; fences refuse the new one until it is adopted"));
    }
    Ok(())
}
