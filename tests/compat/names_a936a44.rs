//! Frozen: the public items, methods, fields and variants that `a936a44` added to those of `c64a118`.
//!
//! Nothing here runs. It stops compiling when a name is removed or renamed, or an exhaustive type gains a member.

#![allow(unused, clippy::all, reason = "this code only has to compile")]

use std::future::ready;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use leasehold::{*, locking::MaybeRan, scheduling::{JobState, JobStatus}};

fn any<T>() -> T { unreachable!() }

fn is_spawnable(_: impl Future + Send + 'static) {}

type Ran = Result<MaybeRan<Result<u8, String>>>;

mod module_names {
    use leasehold::locking::{AllOf, AnyOf, Fenced, FencedGuard, FencedLeader, FencedPermit, FencedReadGuard, Guard, Leader,
        LockGuard, LockName, LossReason, MaybeRan, MultiGuard, Permit, ReadGuard, RwLock, Semaphore, Validity};
    use leasehold::scheduling::{JobState, JobStatus, Run, RunOutcome, RunRecord, Start};
    use leasehold::fencing::{FenceMarks, FencingToken, Filesystem, Pass, Realm, Sequencer};
    use leasehold::connecting::{Clock, Connect, Credentials, CredentialsProvider, LocksBuilder, Member, MemoryStore, Profile,
        Purpose, Quorum, Registry, Require, StoreUrl, Tls};
    use leasehold::guarantees::{ClockKind, Expiry, Fault, Faults, Guarantees, LeaseLimits, LeaseNeeds, Offer, Offers,
        Shortfall, WaitStyle};
    use leasehold::inspecting::{BreakMode, Eviction, Evidence, Finding, HeldBy, Holder, HolderInfo, Severity, Share, Space};
    use leasehold::{etcd::etcd_client, mysql::sqlx as mysql_sqlx, postgres::sqlx, redis::redis};
}

mod root_names {
    use super::*;
    async fn generic<G: Guard>(lock: Lock<G>, mut job: Job<G>, election: Election<G>) {
        _ = (Lock::<G>::on_schedule, Lock::<G>::detect_abandonment, Job::<G>::max_attempts, Job::<G>::retry_delay,
            Job::<G>::also, Job::<G>::started_at, Job::<G>::catch_up, Run::<G>::guards, Run::<G>::record, Run::<G>::check);
        _ = (AllOf::<G>::ttl, AllOf::<G>::wait, AnyOf::<G>::ttl, AnyOf::<G>::wait);
        let _: Result<MaybeRan<u8>> = lock.run_or_skip(async |_: &G| 1).await;
        let _: Result<u8> = lock.run_owned(|_: Arc<G>| ready(1)).await;
        let _: Result<u8> = lock.run_to_completion(|_: Arc<G>| ready(1)).await;
        let _: Ran = job.run_once(async |_: &Run<G>| Ok(1)).await;
        let _: Ran = job.run_or_skip(async |_: &Run<G>| Ok(1)).await;
        let _: Ran = job.run_owned(|_: Arc<Run<G>>| ready(Ok(1))).await;
        let _: Ran = job.run_to_completion(|_: Arc<Run<G>>| ready(Ok(1))).await;
        let _: Result<()> = job.repeat(|_: Arc<Run<G>>| ready(Err("reason"))).await;
        let _: Result<()> = job.tick().await;
        let _: Result<u8> = election.lead_owned("value", |_: Arc<Leader<G>>| ready(1)).await;
    }
    async fn other_kinds(semaphore: Semaphore, rw_lock: RwLock, all: AllOf, one: AnyOf) {
        _ = (semaphore.run(async |_| 1), semaphore.run_or_skip(async |_| 1), all.run(async |_| 1),
            all.run_or_skip(async |_| 1), one.run(async |_| 1), one.run_or_skip(async |_| 1));
        _ = (rw_lock.run_read(async |_| 1), rw_lock.run_read_or_skip(async |_| 1), rw_lock.run_write(async |_| 1),
            rw_lock.run_write_or_skip(async |_| 1));
        _ = (semaphore.run_to_completion(|_| ready(1)), all.run_to_completion(|_| ready(1)),
            one.run_to_completion(|_| ready(1)), rw_lock.run_read_to_completion(|_| ready(1)),
            rw_lock.run_write_to_completion(|_| ready(1)));
        is_spawnable(semaphore.run_owned(|_| ready(1)));
        is_spawnable(all.run_owned(|_| ready(1)));
        is_spawnable(one.run_owned(|_| ready(1)));
        is_spawnable(rw_lock.run_read_owned(|_| ready(1)));
        is_spawnable(rw_lock.run_write_owned(|_| ready(1)));
    }
    fn spawnable(lock: Lock, mut job: Job, election: Election) {
        is_spawnable(lock.run_owned(|_| ready(1)));
        is_spawnable(election.lead_owned("value", |_| ready(1)));
        is_spawnable(job.run_owned(|_| ready(Err::<(), _>("reason"))));
        is_spawnable(job.repeat(|_| ready(Err("reason"))));
        is_spawnable(async move { job.tick().await });
    }
    async fn locks(locks: Locks, fence: Fence) {
        let _: Result<u8> = fence.write_blocking(any(), any(), || 1).await;
        let _: Result<u8> = fence.write_to_completion(any(), any(), ready(1)).await;
        let _: Result<Option<HeldBy>> = locks.abandoned_by("name").await;
        let _: Result<bool> = locks.clear_abandoned("name").await;
        let _: Result<Vec<LockName>> = locks.jobs().await;
        let _: Result<Vec<JobStatus>> = locks.job_status("name", any::<Duration>()).await;
        let _: Result<bool> = locks.clear_schedule("name", any::<&Schedule>()).await;
    }
    fn plain(schedule: Schedule) {
        let _: Result<SystemTime> = schedule.next_after(any());
        let _: Result<Range<SystemTime>> = schedule.period_of_start(any());
        _ = (Schedule::in_time_zone, Schedule::time_zone, Schedule::from(Period::DAY), schedule.to_string());
        _ = (Period::try_from(Duration::ZERO), Period::DAY.to_string(), Period::DAY == Period::HOUR);
        _ = (serde_json::from_str::<Period>(""), serde_json::from_str::<Schedule>(""));
        let RunRecord { schedule, time_zone, .. } = any();
        let JobStatus { schedule, runs, state, period, next_run, .. } = any();
        _ = (RunOutcome::Missed, RunRecord::scheduled_time, JobStatus::last_success, JobState::is_healthy);
        _ = (JobState::Succeeded, JobState::Running, JobState::Failed, JobState::Missed, JobState::Blocked);
        match any::<MaybeRan<u8>>() { MaybeRan::Ran(_) | MaybeRan::Skipped => {} }
        _ = (MaybeRan::<u8>::into_option, MaybeRan::<Result<u8>>::transpose);
        _ = (any::<LockGuard>().abandoned_by(), any::<LockGuard>().mark_abandoned(), any::<FencedGuard>().abandoned_by());
        let (Profile { members, move_from, .. }, HeldBy { waiting, .. }) = any();
        _ = (connect("").move_from(""), <Connect>::move_from_url, FencingToken::in_new_store);
        _ = (Error::work_finished, HeldBy::obstacle, testing::TestStore::at_time);
    }
}

mod blocking_names {
    use super::*;
    use leasehold::blocking::{AllOf, AnyOf, BlockingGuard, Job, Lock, Locks, RwLock, Semaphore};
    fn generic<G: Guard>(lock: Lock<G>, job: Job<G>) {
        _ = (Lock::<G>::on_schedule, Lock::<G>::detect_abandonment, Job::<G>::max_attempts, Job::<G>::retry_delay,
            Job::<G>::also, Job::<G>::started_at, Job::<G>::catch_up);
        let _: Result<MaybeRan<u8>> = lock.run_or_skip(|_: &BlockingGuard<G>| 1);
        let _: Ran = job.run_once(|_: &Run<G>| Ok(1));
        let _: Ran = job.run_or_skip(|_: &Run<G>| Ok(1));
        let _: Result<()> = job.repeat(|_: &Run<G>| Err("reason"));
    }
    fn other_kinds(semaphore: Semaphore, rw_lock: RwLock, all: AllOf, one: AnyOf) {
        _ = (semaphore.run(|_| 1), semaphore.run_or_skip(|_| 1), all.run(|_| 1), all.run_or_skip(|_| 1), one.run(|_| 1),
            one.run_or_skip(|_| 1));
        _ = (rw_lock.run_read(|_| 1), rw_lock.run_read_or_skip(|_| 1), rw_lock.run_write(|_| 1),
            rw_lock.run_write_or_skip(|_| 1));
        _ = (all.ttl(any()).wait(any()), one.ttl(any()).wait(any()));
    }
    fn plain(locks: Locks) {
        _ = (locks.abandoned_by("name"), locks.clear_abandoned("name"), locks.jobs(), locks.job_status("name", any()),
            locks.clear_schedule("name", any()));
    }
}

#[cfg(feature = "kubernetes")]
mod kubernetes_names {
    use super::*;
    use leasehold::kubernetes::{KubernetesConfig, connect_with, http};
    fn plain() {
        let KubernetesConfig { login_timeout, .. } = any();
        let send = |(), _: http::Request<Vec<u8>>| ready(any::<std::io::Result<http::Response<String>>>());
        _ = connect_with((), send, any(), any());
    }
}

#[cfg(feature = "s3")]
mod s3_names {
    use super::*;
    fn plain() {
        let s3::S3Config { login_timeout, .. } = any();
    }
}

#[cfg(feature = "azure")]
mod azure_names {
    use super::*;
    use leasehold::azure::{AzureConfig, AzureCredentials, AzureDriver, AzureStore, Bucket, FINDING_CODES, connect};
    fn plain() {
        let AzureConfig { container, prefix, account, endpoint, credentials, ca, durable, connect_timeout,
            response_timeout, clock_skew, .. } = any();
        _ = (AzureCredentials::Key, AzureCredentials::Sas, AzureCredentials::ConnectionString);
        _ = (AzureConfig::new(""), AzureConfig::from_url, AzureDriver, AzureStore::backend, AzureStore::open_lazy);
    }
}

mod test_crate_names {
    use super::*;
    use lock_testkit::{Azurite, Check, Inconclusive, Kubernetes, Proxy, Release, bounded, conclude, conclude_async, equal,
        eventually, wait_at_most, wait_until};
    fn plain() {
        let lock_conformance::Outcome { inconclusive, longest_stall, .. } = any();
        _ = (Azurite::LOGIN, Azurite::SAS, Azurite::start, Azurite::endpoint, Azurite::url, Release::Azurite335);
        _ = (Kubernetes::client_authority, Proxy::hold_at, Proxy::is_holding, Inconclusive(String::new()));
        _ = <bool as Check>::into_result;
    }
}
