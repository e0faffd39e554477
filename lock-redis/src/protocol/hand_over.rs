//! Handing a lock to the next waiter of this process in one step.

use std::time::Instant;

use lock_core::{Claim, Lease, Result};

use super::Context;
use super::acquire::acknowledge_grant;
use super::claim::{is_plain, tombstone_id};
use super::realm::run_with_realm;
use super::tokens::{Counter, warn_if_raised};
use crate::layout::record::{holder_prefix, millis, owner};
use crate::layout::reply::Outcome;
use crate::layout::script::{self, Call};

pub(crate) async fn pass(cx: &Context, from: &Claim, to: &Claim) -> Result<Option<Lease>> {
    if !is_plain(from) || !is_plain(to) {
        return Ok(None);
    }
    let (key, slot) = (cx.keys.of_claim(to), cx.keys.lock_slot(to.name()));
    let (owner, taker, suffix) = (owner(from), holder_prefix(to.holder()), cx.info_suffixes.get(to.info()));
    let call = |counter: &Counter| {
        let keys = [&key, &counter.key, &cx.keys.tombstone(slot, tombstone_id(to))];
        let arguments = (&owner, &taker, millis(to.ttl()), &*suffix, counter.known, counter.may_be_new);
        Call::new(&script::HAND_OVER, slot, &keys, arguments)
    };
    let sent = Instant::now();
    let (reply, realm_id) = run_with_realm(cx, slot, call, None).await?;
    match Outcome::parse(&reply.value) {
        Some(Outcome::Granted { token, raised }) => {
            warn_if_raised(raised, to.name(), token);
            acknowledge_grant(cx, to, &reply).await?;
            let token = cx.tokens.record(&realm_id, slot, token);
            Ok(Some(Lease::new(to.ttl(), Some(token), reply.connection.retention_at(sent))))
        }
        Some(Outcome::Refused) => Ok(None),
        _ => Err(reply.unexpected()),
    }
}
