//! The run records of jobs.

use lock_core::{Claim, LockName, Result, StoredRuns};

use super::{Context, Rights, plain_read};
use crate::layout::record::owner;
use crate::layout::script::{self, Call, NO_ARGUMENTS};

pub(crate) async fn read(cx: &Context, name: &LockName) -> Result<Option<StoredRuns>> {
    if cx.rights() == Rights::ReadWithoutScripts {
        return Ok(plain_read::get(cx, &cx.keys.runs(name)).await?.map(StoredRuns::new));
    }
    let call = Call::new(&script::READ_RUNS, cx.keys.lock_slot(name), &[cx.keys.runs(name)], NO_ARGUMENTS);
    let reply = cx.client()?.run(call).await?;
    let Some(text) = reply.parse::<Option<String>>()? else { return Ok(None) };
    // After a write with an unknown outcome, the core takes the text that it reads as proof of success.
    cx.acknowledge_read("a run record", &reply).await?;
    Ok(Some(StoredRuns::new(text)))
}

pub(crate) async fn replace(
    cx: &Context,
    name: &LockName,
    holder: Option<&Claim>,
    before: Option<&StoredRuns>,
    text: Option<&str>,
) -> Result<bool> {
    let argument = |text: Option<&str>| text.map(|text| format!("={text}")).unwrap_or_default();
    let arguments =
        (argument(before.map(|before| &*before.text)), argument(text), holder.map(owner).unwrap_or_default());
    // A migrating slot refuses a call that names an absent key.
    let keys = &[cx.keys.runs(name), cx.keys.lock(name)][..if holder.is_some() { 2 } else { 1 }];
    let reply = cx.client()?.run(Call::new(&script::REPLACE_RUNS, cx.keys.lock_slot(name), keys, arguments)).await?;
    if reply.flag()? { cx.acknowledge("a run record", &reply).await.map(|()| true) } else { Ok(false) }
}
