//! Converting a lease: a writer to a reader, or the only reader to a writer.

use std::time::Instant;

use lock_core::{Claim, Lease, Result, Share};

use super::Context;
use super::realm::run_with_realm;
use super::tokens::{Counter, warn_if_raised};
use crate::layout::record::millis;
use crate::layout::reply::Outcome;
use crate::layout::script::{self, Call};

pub(crate) async fn convert(cx: &Context, claim: &Claim, token: u64, to: Share) -> Result<Option<Lease>> {
    let key = cx.keys.of_claim(claim);
    let slot = cx.keys.lock_slot(claim.name());
    let shares = cx.keys.shares(to.space(), claim.name());
    let holder = String::from(claim.holder());
    let call = |counter: &Counter| {
        let arguments = (&holder, to.limit(), counter.known, counter.may_be_new, millis(claim.ttl()), token);
        Call::new(&script::CONVERT, slot, &[&key, &counter.key, &shares, &cx.keys.queue_of(claim)], arguments)
    };
    let sent = Instant::now();
    let (reply, realm_id) = run_with_realm(cx, slot, &call, None).await?;
    match Outcome::parse(&reply.value) {
        Some(Outcome::Granted { token, raised }) => {
            warn_if_raised(raised, claim.name(), token);
            // Without an acknowledgement the core converts again, which is idempotent.
            cx.acknowledge("a conversion", &reply).await?;
            let token = cx.tokens.record(&realm_id, slot, token);
            Ok(Some(Lease::new(claim.ttl(), Some(token), reply.connection.retention_at(sent))))
        }
        Some(Outcome::Refused) => Ok(None),
        _ => Err(reply.unexpected()),
    }
}
