//! Run records: a text per name that outlives leases, and is replaced by compare-and-swap.

use std::sync::Arc;

use lock_core::{BreakMode, Claim, Fault, LockName, LockStore, RunOutcome, RunStore, Space, StoredRuns};

use crate::case::cases;
use crate::context::{Context, name};
use crate::ensure::{CaseResult, check, ensure};
use crate::factory::Failure;
use crate::requirement::Requirement;

cases! { "runs";
    [Requirement::RunStore] {
        keeps_the_longest_text_after_the_release,
        writes_only_for_the_holder,
        refuses_a_broken_lease_and_a_waiter,
        refuses_a_stale_text,
        a_change_needs_its_holder_and_spares_equal_texts_of_other_names,
        refuses_a_text_that_was_deleted_and_created_again,
        lets_one_of_several_writers_win,
        keeps_names_apart_and_lists_them_in_order,
        lets_one_of_several_hosts_run_a_period,
    }
    [Requirement::RunStore, Requirement::TimedExpiry] { outlives_the_lease_which_can_then_write_no_more }
    [Requirement::RunStore, Requirement::RecordsSurvive(Fault::Crash)] { survives_a_crash }
}

fn runs(store: &Arc<dyn LockStore>) -> Result<&dyn RunStore, Failure> {
    Ok(store.run_store().ok_or("only some handles have a run store")?)
}

async fn expect_text(store: &Arc<dyn LockStore>, name: &LockName, text: Option<&str>) -> CaseResult {
    let found = runs(store)?.read_runs(name).await?.map(|stored| stored.text);
    ensure!(found.as_deref() == text, "\"{name}\" has the text {found:.80?} instead of {text:.80?}");
    Ok(())
}

/// Reads the current text and replaces it.
async fn write(
    store: &Arc<dyn LockStore>,
    name: &LockName,
    holder: Option<&Claim>,
    text: Option<&str>,
) -> Result<bool, Failure> {
    let before = runs(store)?.read_runs(name).await?;
    Ok(runs(store)?.replace_runs(name, holder, before.as_ref(), text).await?)
}

/// Acquires the lock, writes a text and releases.
async fn create(cx: &Context, store: &Arc<dyn LockStore>, name: &LockName, text: &str) -> CaseResult {
    let claim = cx.claim(name);
    cx.expect_granted(store, &claim).await?;
    ensure!(write(store, name, Some(&claim), Some(text)).await?, "the holder of \"{name}\" could not write");
    cx.release_held(store, &claim).await
}

async fn keeps_the_longest_text_after_the_release(cx: Context) -> CaseResult {
    let (a, b, job) = (cx.open().await?, cx.open().await?, name("job"));
    ensure!(cx.guarantees.run_records, "the store keeps run records, and its guarantees do not say so");
    expect_text(&a, &job, None).await?;
    let mut text = "{\"a\": \"ä'\\\\ %s $1 ? \u{1f512}\"}\n".to_owned();
    text += &" ".repeat(StoredRuns::MAX_BYTES - text.len());
    create(&cx, &a, &job, &text).await?;
    expect_text(&b, &job, Some(&text)).await?;
    let listed = b.list(Space::Locks, None, 10).await?;
    ensure!(listed.is_empty(), "a run record is listed as a lock: {listed:?}");
    cx.expect_free(&b, &job).await?;
    expect_text(&a, &job, Some(&text)).await
}

async fn a_change_needs_its_holder_and_spares_equal_texts_of_other_names(cx: Context) -> CaseResult {
    let store = cx.open().await?;
    let [changed, deleted, kept] = ["changed", "deleted", "kept"].map(name);
    for job in [&changed, &deleted, &kept] {
        create(&cx, &store, job, "done").await?;
    }
    for (job, text) in [(&changed, Some("again")), (&deleted, None)] {
        ensure!(!write(&store, job, Some(&cx.claim(job)), text).await?, "a non-holder wrote {text:?}");
        ensure!(write(&store, job, None, text).await?, "a write without a lease was refused");
    }
    expect_text(&store, &kept, Some("done")).await
}

async fn writes_only_for_the_holder(cx: Context) -> CaseResult {
    let (a, b, job) = (cx.open().await?, cx.open().await?, name("job"));
    let (former, holder, non_holder) = (cx.claim(&job), cx.claim(&job), cx.claim(&job));
    cx.expect_granted(&b, &former).await?;
    cx.release_held(&b, &former).await?;
    ensure!(!write(&b, &job, Some(&former), Some("free")).await?, "a former holder wrote while the name was free");
    cx.expect_granted(&a, &holder).await?;
    for (before, text) in [(None, "first"), (Some("first"), "second")] {
        for other in [&former, &non_holder] {
            ensure!(!write(&b, &job, Some(other), Some("other")).await?, "a non-holder wrote while the lock was held");
        }
        expect_text(&a, &job, before).await?;
        ensure!(write(&a, &job, Some(&holder), Some(text)).await?, "the holder could not write");
    }
    cx.release_held(&a, &holder).await
}

async fn refuses_a_broken_lease_and_a_waiter(cx: Context) -> CaseResult {
    let (a, b, job) = (cx.open().await?, cx.open().await?, name("job"));
    let (holder, waiter) = (cx.claim(&job), cx.queueing_claim(&job));
    cx.expect_granted(&a, &holder).await?;
    cx.expect_held(&b, &waiter).await?;
    ensure!(!write(&b, &job, Some(&waiter), Some("waiter")).await?, "a waiter wrote");
    b.release(&waiter, std::time::Duration::ZERO).await?;
    b.break_lock(&job, &cx.expect_holder(&b, &holder).await?, BreakMode::Revoke).await?;
    ensure!(!write(&a, &job, Some(&holder), Some("evicted")).await?, "an evicted holder wrote");
    expect_text(&b, &job, None).await
}

async fn refuses_a_stale_text(cx: Context) -> CaseResult {
    let (a, b, job) = (cx.open().await?, cx.open().await?, name("job"));
    create(&cx, &a, &job, "text").await?;
    let (stale, holder) = (runs(&a)?.read_runs(&job).await?, cx.claim(&job));
    // A collation must not treat these as equal.
    for text in ["TEXT", "text "] {
        ensure!(write(&b, &job, None, Some(text)).await?, "a write without a lease was refused");
        cx.expect_granted(&a, &holder).await?;
        for (holder, before, late) in [
            (Some(&holder), stale.as_ref(), Some("late")),
            (Some(&holder), None, Some("late")),
            (None, stale.as_ref(), Some("late")),
            (None, stale.as_ref(), None),
        ] {
            ensure!(!runs(&a)?.replace_runs(&job, holder, before, late).await?, "{before:?} matched {text:?}");
        }
        expect_text(&b, &job, Some(text)).await?;
    }
    cx.release_held(&a, &holder).await
}

async fn refuses_a_text_that_was_deleted_and_created_again(cx: Context) -> CaseResult {
    let (a, b, job) = (cx.open().await?, cx.open().await?, name("job"));
    create(&cx, &a, &job, "old").await?;
    let old = runs(&a)?.read_runs(&job).await?;
    ensure!(write(&b, &job, None, None).await?, "the text was not deleted");
    ensure!(!runs(&a)?.replace_runs(&job, None, old.as_ref(), Some("late")).await?, "a deleted text matched");
    expect_text(&a, &job, None).await?;
    ensure!(runs(&a)?.list_runs(None, 10).await?.is_empty(), "a deleted text is listed");
    create(&cx, &b, &job, "new").await?;
    for late in [Some("late"), None] {
        ensure!(!runs(&a)?.replace_runs(&job, None, old.as_ref(), late).await?, "the old text matched the new one");
    }
    expect_text(&a, &job, Some("new")).await
}

async fn lets_one_of_several_writers_win(cx: Context) -> CaseResult {
    let (a, b, job) = (cx.open().await?, cx.open().await?, name("job"));
    create(&cx, &a, &job, "start").await?;
    for round in 0..5 {
        let (before, texts) = (runs(&a)?.read_runs(&job).await?, [format!("a{round}"), format!("b{round}")]);
        let (by_a, by_b) = tokio::try_join!(
            runs(&a)?.replace_runs(&job, None, before.as_ref(), Some(&texts[0])),
            runs(&b)?.replace_runs(&job, None, before.as_ref(), Some(&texts[1])),
        )?;
        ensure!(by_a != by_b, "both writers got the result {by_a}");
        expect_text(&a, &job, Some(&texts[usize::from(by_b)])).await?;
    }
    Ok(())
}

async fn keeps_names_apart_and_lists_them_in_order(cx: Context) -> CaseResult {
    let (a, b) = (cx.open().await?, cx.open().await?);
    let longest = "é".repeat(LockName::MAX_BYTES / 2);
    let mut names = ["a", "A", "a ", "a/b", "a-b", "..", "%61", "*", "{x}", "runs", "é", longest.as_str()].map(name);
    for (at, name) in names.iter().enumerate() {
        create(&cx, &a, name, &at.to_string()).await?;
    }
    for (at, name) in names.iter().enumerate() {
        expect_text(&b, name, Some(&at.to_string())).await?;
    }
    names.sort();
    let mut after = None;
    for expected in names.chunks(5).chain([&[][..]]) {
        let page = runs(&b)?.list_runs(after, 5).await?;
        ensure!(page == expected, "after {after:?} it lists {page:?} instead of {expected:?}");
        after = expected.last();
    }
    Ok(())
}

async fn lets_one_of_several_hosts_run_a_period(cx: Context) -> CaseResult {
    let (a, b, c) = (cx.locks().await?, cx.locks().await?, cx.locks().await?);
    for period in ["monday", "tuesday"] {
        let mut hosts = tokio::task::JoinSet::new();
        for locks in [&a, &b, &c] {
            let job = locks.lock("job").once_for(period);
            hosts.spawn(
                async move { job.run_once(async |_| Ok::<_, ()>(())).await.map(lock_core::MaybeRan::into_option) },
            );
        }
        let ran = hosts.join_all().await.into_iter().collect::<Result<Vec<_>, _>>()?;
        ensure!(ran.iter().flatten().count() == 1, "expected one run for {period}, got {ran:?}");
    }
    let shown: Vec<_> = c.runs("job").await?.into_iter().map(|run| (run.period, run.outcome)).collect();
    let expected = ["tuesday", "monday"].map(|period| (period.to_owned(), RunOutcome::Succeeded));
    ensure!(shown == expected, "the runs are shown as {shown:?}");
    Ok(())
}

async fn outlives_the_lease_which_can_then_write_no_more(cx: Context) -> CaseResult {
    let (a, b, job) = (cx.open().await?, cx.open().await?, name("job"));
    let (expired, next) = (cx.short_claim(&job), cx.claim(&job));
    cx.expect_granted(&a, &expired).await?;
    cx.while_valid(
        &expired,
        check!(write(&a, &job, Some(&expired), Some("started")).await?, "the holder could not write"),
    )?;
    let deadline = cx.clock.now().after(cx.expiry_timeout());
    while !b.inspect(&job, Space::Locks).await?.is_empty() {
        ensure!(cx.clock.now() < deadline, "the lease did not expire");
        tokio::time::sleep(cx.ttl / 10).await;
    }
    // A store whose session has ended may fail instead of refusing.
    let late = write(&a, &job, Some(&expired), Some("late")).await;
    ensure!(!late.unwrap_or(false), "an expired lease wrote");
    cx.acquire_within(&b, &next, cx.expiry_timeout()).await?;
    expect_text(&b, &job, Some("started")).await?;
    cx.release_held(&b, &next).await
}

async fn survives_a_crash(cx: Context) -> CaseResult {
    // It stays open, so that a clean shutdown cannot save the text.
    let (before, job) = (cx.open().await?, name("job"));
    create(&cx, &before, &job, "started").await?;
    cx.deployment().inflict(Fault::Crash).await?;
    expect_text(&cx.open().await?, &job, Some("started")).await
}
