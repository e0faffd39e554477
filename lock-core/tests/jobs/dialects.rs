//! Expressions that are pasted from other schedulers.

use lock_core::{ErrorKind, Schedule};
use tracing::Level;

use crate::events::logged;
use crate::jobs::helpers::{job, schedule, store, time};

fn warnings(text: &str) -> String {
    logged(Level::WARN, async {
        job(&store(), text).declare().await.unwrap();
    })
}

#[test]
fn expression_that_means_other_days_elsewhere_gets_one_warning() {
    for (text, expected) in [
        ("0 3 * * 1/2", "write 1-6/2"),
        ("0 3 * * 2,thu/3", "write thu-sat/3"),
        ("0 0 3 ? * MON/2", "includes Sunday"),
        ("0 3 */2 * mon", "Kubernetes"),
        ("0 3 * * * *", "every hour"),
    ] {
        let log = warnings(text);
        assert!(log.lines().count() == 1 && log.contains(text) && log.contains(expected), "{text}: {log}");
        assert!(log.contains(&format!("--replaces '{text}'")), "a plain edit would add a second schedule: {log}");
    }
}

#[tokio::test(start_paused = true)]
async fn schedule_with_two_readings_is_neither_started_nor_declared() {
    for (text, expected) in [
        ("0 15 10 ? * 2-6", "Quartz"),
        ("0 15 10 ? * 6L", "Quartz"),
        ("0 15 10 ? * 6#3", "Quartz"),
        ("0 15 10 ? * MON,4", "Quartz"),
        ("0 15 10 ? * 1/2", "Quartz"),
        ("0 0 0 1-7 * MON", "+MON"),
        ("0 0 0 13 * 5", "Spring"),
        ("0 0 0 L * fri", "Spring"),
        ("03:00:00", "write 3h"),
    ] {
        let locks = lock_core::Locks::new(lock_core::MemoryStore::new());
        let parsed = schedule(text, "UTC");
        let planned = parsed.next_after(time("2020-01-01T00:00Z")).unwrap();
        let mut job = locks.lock("job").on_schedule(parsed.clone());
        for error in [
            job.declare().await.unwrap_err(),
            job.start().await.map(drop).unwrap_err(),
            job.try_start().await.map(drop).unwrap_err(),
            job.clone().at(planned).start().await.map(drop).unwrap_err(),
            job.tick().await.unwrap_err(),
        ] {
            let message = error.to_string();
            assert!(error.kind() == ErrorKind::InvalidConfig && message.contains(expected), "{text}: {message}");
            assert!(message.contains(&format!("--replaces '{parsed}'")), "{message}");
        }
        assert!(locks.job_health("job", None).await.unwrap().is_empty(), "{text} was stored");
    }
}

#[tokio::test(start_paused = true)]
async fn stored_schedule_is_reachable_under_a_refused_spelling() {
    let locks = lock_core::Locks::new(lock_core::MemoryStore::new());
    let job = |text| locks.lock("job").on_schedule(schedule(text, "UTC"));
    let old = schedule("0 0 9 ? * 2-6", "UTC");
    job("0 0 9 * * 2-6").declare().await.unwrap();

    let planned = old.period_of_start(std::time::SystemTime::now()).unwrap().start;
    let by_hand = job("0 0 9 ? * 2-6").at(planned);
    let ran = by_hand.run_once(async |_| std::io::Result::Ok(())).await.unwrap();
    assert!(ran.into_option().is_some());
    job("0 0 9 ? * MON-FRI").declare_replacing(&old).await.unwrap();
    assert!(locks.retire_job("job", Some(&old)).await.unwrap());
}

#[test]
fn unambiguous_expression_gets_no_warning() {
    for text in [
        "0 15 10 ? * MON-FRI",
        "0 15 10 ? * FRI#3",
        "0 15 10 ? * FRIL",
        "0 15 10 ? * 1-7",
        "0 15 10 ? * *",
        "0 15 10 * * 1-5",
        "0 15 10 15W * ?",
        "0 0 0 1-7 * +MON",
        "15 10 ? * 1-5",
        "0 0 1-7 * MON",
        "0 3 * * 0/2",
        "0 3 * * 2/2",
        "0 3 * * 1-6/2",
        "0 3 * * thu-sat/3",
        "@weekly",
    ] {
        assert_eq!(warnings(text), "", "{text}");
    }
}

#[test]
fn extensions_plan_the_documented_days() {
    // May 2027 begins on a Saturday, and ends on a Monday.
    for (days, expected) in [
        ("? * 2", "05-04"),
        ("L * ?", "05-31"),
        ("15W * *", "05-14"),
        ("LW 7 *", "07-30"),
        ("* * FRIL", "05-28"),
        ("* * FRI#3", "05-21"),
        ("1-7 * MON", "05-02"),
        ("1-7 * +MON", "05-03"),
        ("13 * +FRI", "08-13"),
        ("* * 1/2", "05-02"),
        ("* * 2,fri/2", "05-02"),
        ("1-7 * +5/2", "05-02"),
        ("* * 1-6/2", "05-03"),
    ] {
        let next = schedule(&format!("0 0 0 {days}"), "UTC").next_after(time("2027-05-01T12:00Z")).unwrap();
        assert_eq!(next, time(&format!("2027-{expected}T00:00Z")), "{days}");
    }
}

#[test]
fn refusal_names_the_cause() {
    for (text, expected) in [
        ("0 10 * * ? *", "its last field is a year"),
        ("0 18 ? * MON-FRI *", "its last field is a year"),
        ("0 3 * * * 2027", "its last field is a year"),
        ("0 15 10 * * ? *", "its last field is a year"),
        ("0 15 10 ? * 6L 2027-2030", "its last field is a year"),
        ("0 3 * * * root backup", "it has 7 fields"),
        ("0 3, 15 * * *", "a list cannot contain spaces"),
        ("0 3 ,15 * * *", "a list cannot contain spaces"),
        ("0 3, 9, 15 * * *", "a list cannot contain spaces"),
        ("0 3, * * *", "the hour '3,' is invalid"),
        ("0 3 * * * root", "of six fields, the first is the second"),
        ("0 3 * ? *", "the month '?' is invalid: it contains"),
        ("0 3 * * fri-mon", "cannot wrap around"),
        ("0 3 * jun,NOV-FEB/2 *", "cannot wrap around"),
        ("0 3 * * sat-sun,8", "out of bounds"),
        ("0 9-24 * * *", "out of bounds"),
    ] {
        let error = text.parse::<Schedule>().unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}
