//! The operations of a quorum member: raising a token, and storing the quorum's record.

use lock_core::{Claim, Error, ErrorExt as _, ErrorKind, RaiseOutcome, Result, StoredRecord, random};

use super::realm::{self, run_with_realm};
use super::tokens::{Counter, is_realm_id, realm_from_id};
use super::{Context, Rights, plain_read};
use crate::layout::record::holder_prefix;
use crate::layout::reply::status;
use crate::layout::script::{self, Call};

/// The greatest value of a counter, which has no successor.
const MAX_COUNTER: u64 = i64::MAX as u64;

pub(crate) async fn raise(cx: &Context, claim: &Claim, number: u64) -> Result<RaiseOutcome> {
    if number >= MAX_COUNTER {
        return Err(Error::refused(ErrorKind::Protocol, format!("token {number} is too large for the Redis counter")));
    }
    let key = cx.keys.of_claim(claim);
    let slot = cx.keys.lock_slot(claim.name());
    let shares = cx.keys.shares(claim.share().space(), claim.name());
    let call = |counter: &Counter| {
        let keys = &[&key, &counter.key, &shares][..if claim.may_be_shared() { 3 } else { 2 }];
        Call::new(&script::RAISE, slot, keys, (holder_prefix(claim.holder()), number, counter.may_be_new))
    };
    let (reply, realm_id) = run_with_realm(cx, slot, &call, None).await?;
    match status(&reply.value) {
        Some("refused") => Ok(RaiseOutcome::Refused),
        Some("raised") => {
            cx.acknowledge("a token increase", &reply).await?;
            cx.tokens.record(&realm_id, slot, number);
            Ok(RaiseOutcome::Raised)
        }
        _ => Err(reply.unexpected()),
    }
}

pub(crate) async fn replace_record(cx: &Context, before: &StoredRecord, text: &str) -> Result<bool> {
    let realm = before.realm.as_str().strip_prefix("redis:").unwrap_or_default();
    let now = record(cx, Some((realm, before.text.as_deref().unwrap_or_default(), text))).await?;
    Ok(now.realm == before.realm && now.text.as_deref() == Some(text))
}

/// Returns the record, after applying `change`: the expected realm id, the expected text and the new text.
pub(crate) async fn record(cx: &Context, change: Option<(&str, &str, &str)>) -> Result<StoredRecord> {
    if change.is_none() && cx.rights() == Rights::ReadWithoutScripts {
        let realm = realm_from_id(&realm::read(cx).await?);
        let text = plain_read::get(cx, &cx.keys.quorum_record()).await?;
        return Ok(StoredRecord { realm, text: text.filter(|text| !text.is_empty()) });
    }
    let realm = cx.keys.realm();
    let record = cx.keys.quorum_record();
    let call = Call::new(&script::RECORD, cx.keys.slot(&realm), &[&realm, &record], (random::hex128(), change));
    let reply = cx.client()?.run(call).await?;
    match change {
        Some(_) => cx.acknowledge("the quorum record", &reply).await?,
        None => cx.acknowledge_read("the quorum record", &reply).await?,
    }
    match reply.parse::<(String, String)>() {
        Ok((realm, text)) if is_realm_id(&realm) => {
            Ok(StoredRecord { realm: realm_from_id(&realm), text: Some(text).filter(|text| !text.is_empty()) })
        }
        _ => {
            let server = &reply.connection.endpoint;
            let text = format!("{server}: the keys {realm:?} and {record:?} do not contain a valid quorum record");
            Err(Error::unexpected_reply(text))
        }
    }
}
