//! The quorum record: a text that each member stores with its data, replaced by compare-and-swap.

use std::sync::Arc;

use lock_core::{LockStore, RecordStore, StoredRecord, TokenRaiser};

use crate::case::cases;
use crate::context::Context;
use crate::ensure::{CaseResult, ensure};
use crate::factory::Failure;
use crate::requirement::Requirement;

cases! { "keeping";
    [Requirement::RecordStore] {
        keeps_a_text_for_every_handle,
        changes_nothing_if_another_came_first,
        says_yes_again_after_a_lost_reply,
        changes_nothing_after_a_new_realm_was_begun,
        lets_one_of_many_that_come_at_once_change_it,
    }
}

fn record_store(store: &Arc<dyn LockStore>) -> Result<&dyn RecordStore, Failure> {
    Ok(store.token_raiser().and_then(TokenRaiser::record_store).ok_or("only some handles have a record store")?)
}

async fn read(store: &Arc<dyn LockStore>) -> Result<StoredRecord, Failure> {
    Ok(record_store(store)?.read_record().await?)
}

async fn replace(store: &Arc<dyn LockStore>, before: &StoredRecord, text: &str) -> Result<bool, Failure> {
    Ok(record_store(store)?.replace_record(before, text).await?)
}

/// A text with quotes, escapes, placeholders and characters outside the basic plane.
const AWKWARD_TEXT: &str = "{\"a\": [1, \"ä'\\\\ %s $1 \u{1f512}\"]}\n";

async fn keeps_a_text_for_every_handle(cx: Context) -> CaseResult {
    let (a, b) = (cx.open().await?, cx.open().await?);
    let nothing = read(&a).await?;
    ensure!(nothing.text.is_none(), "a new store already has the record {nothing:?}");
    ensure!(nothing.realm == a.realm(), "the store's realm is {}, but the record's is {}", a.realm(), nothing.realm);
    ensure!(replace(&a, &nothing, AWKWARD_TEXT).await?, "the first write of the record was refused");
    for store in [&a, &b, &cx.open().await?] {
        let now = read(store).await?;
        ensure!(now.text.as_deref() == Some(AWKWARD_TEXT) && now.realm == nothing.realm, "unexpected record: {now:?}");
    }
    let long = "x".repeat(8_000);
    ensure!(replace(&b, &read(&b).await?, &long).await?, "an up-to-date write of the record was refused");
    ensure!(read(&a).await?.text.as_ref() == Some(&long), "the record differs from the last write");
    Ok(())
}

async fn changes_nothing_if_another_came_first(cx: Context) -> CaseResult {
    let (a, b) = (cx.open().await?, cx.open().await?);
    let nothing = read(&a).await?;
    ensure!(replace(&a, &nothing, "first").await?, "the first write of the record was refused");
    ensure!(!replace(&b, &nothing, "second").await?, "a stale write of the record was accepted");
    let first = read(&b).await?;
    ensure!(replace(&a, &first, "third").await?, "an up-to-date write of the record was refused");
    ensure!(!replace(&b, &first, "fourth").await?, "a stale write of the record was accepted");
    ensure!(read(&a).await?.text.as_deref() == Some("third"), "unexpected record: {:?}", read(&a).await?);
    Ok(())
}

async fn says_yes_again_after_a_lost_reply(cx: Context) -> CaseResult {
    let store = cx.open().await?;
    let nothing = read(&store).await?;
    for _ in 0..3 {
        ensure!(replace(&store, &nothing, "text").await?, "a repeated write was reported as a conflict");
    }
    Ok(())
}

async fn changes_nothing_after_a_new_realm_was_begun(cx: Context) -> CaseResult {
    let (a, b) = (cx.open().await?, cx.open().await?);
    let nothing = read(&a).await?;
    let Ok(realm) = b.new_realm().await else { return Ok(()) };
    ensure!(!replace(&a, &nothing, "text").await?, "a write from the previous realm was accepted");
    let now = read(&a).await?;
    ensure!(now.realm == realm, "the store's realm is {realm}, but the record's is {}", now.realm);
    ensure!(replace(&a, &now, "text").await?, "the first write of the record was refused");
    Ok(())
}

async fn lets_one_of_many_that_come_at_once_change_it(cx: Context) -> CaseResult {
    let nothing = read(&cx.open().await?).await?;
    let mut writers = Vec::new();
    for at in 0..8 {
        let (store, nothing) = (cx.open().await?, nothing.clone());
        writers.push(tokio::spawn(async move {
            let text = at.to_string();
            replace(&store, &nothing, &text).await.map(|kept| kept.then_some(text)).map_err(|error| error.to_string())
        }));
    }
    let mut winners = Vec::new();
    for writer in writers {
        winners.extend(writer.await??);
    }
    let now = read(&cx.open().await?).await?.text;
    ensure!(
        winners.len() == 1 && now.as_ref() == winners.first(),
        "expected one winner, got {winners:?}; the record is {now:?}"
    );
    Ok(())
}
