//! Publishing a holder's value.

use lock_core::{Claim, Result};

use super::Context;
use crate::layout::record::information;
use crate::layout::script::{self, Call};

pub(crate) async fn publish(cx: &Context, claim: &Claim, value: &[u8]) -> Result<bool> {
    let key = cx.keys.of_claim(claim);
    let shares = cx.keys.shares(claim.share().space(), claim.name());
    let arguments = (String::from(claim.holder()), information(claim.info(), Some(value)), &shares);
    // A migrating slot refuses a call that names an absent key.
    let keys = &[&key, &shares][..if claim.may_be_shared() { 2 } else { 1 }];
    cx.client()?.run(Call::new(&script::PUBLISH, cx.keys.lock_slot(claim.name()), keys, arguments)).await?.flag()
}
