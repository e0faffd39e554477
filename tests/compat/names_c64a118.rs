//! Frozen: the public items, methods, fields and variants that `c64a118` added to those of `13a0f63`.
//!
//! Nothing here runs. It stops compiling when a name is removed or renamed, or an exhaustive type gains a member.

#![allow(unused, clippy::all, reason = "this code only has to compile")]

use std::time::Duration;

use leasehold::{*, store::{*, kit::*}};

fn any<T>() -> T { unreachable!() }

mod root_names {
    use super::*;
    use leasehold::{Evidence, Job, LeaseLimits, LeaseNeeds, Period, Run, RunOutcome, RunRecord, Start, connect_url};
    async fn generic<G: Guard>(lock: Lock<G>, job: Job<G>, election: Election<G>) {
        _ = (Lock::<G>::once_per, Lock::<G>::name, Job::<G>::retry, Job::<G>::start, Job::<G>::try_start);
        _ = (Run::<G>::period, Run::<G>::attempt, Run::<G>::guard, Run::<G>::succeed, Run::<G>::cancel);
        _ = any::<Run<G>>().fail("reason");
        _ = (G::validity, G::check, G::token_if_any, G::waive_hold, G::release, MultiGuard::<G>::waive_hold);
        let _: (Result<u8>, Result<Option<u8>>) = (lock.run(async |_: &G| 1).await, lock.try_run(async |_: &G| 1).await);
        let _: Job<G> = lock.once_for("id");
        let _: Result<Option<Result<u8, String>>> = job.run(async |_: &Run<G>| Ok(1)).await;
        let _: Result<Option<Result<u8, String>>> = job.try_run(async |_: &Run<G>| Ok(1)).await;
        let _: Result<Option<Leader<G>>> = election.try_campaign("value").await;
        let _: Result<u8> = election.lead_with("value", async |_: &Leader<G>| 1).await;
        match any::<Start<G>>() { Start::Started(Run { .. }) | Start::Skipped(RunRecord { .. }) => {} }
    }
    async fn locks(locks: Locks) {
        let _: Result<()> = locks.release_holder("name", any()).await;
        let _: Result<()> = locks.extend_holder("name", any(), any()).await;
        let _: Result<Vec<RunRecord>> = locks.runs("name").await;
        let _: Result<bool> = locks.clear_run("name", "period").await;
        _ = (locks.prune_runs(any()), locks.migrates_on_write(), <Locks>::DEFAULT_TTL, FencedLocks::unfenced);
    }
    fn plain() {
        _ = (LockGuard::detach, FencedGuard::detach, Config::reveal, Registry::connect_url, Tls::load);
        _ = (StoreUrl::parameters, StoreUrl::with_standard_scheme, Filesystem::durability, Filesystem::sync_directories);
        _ = (Period::HOUR, Period::DAY, Period::WEEK, Period::MONTH, Period::in_time_zone, Period::id_at);
        _ = (RunRecord::KEPT, RunRecord::MAX_TEXT_BYTES, RunRecord::started, RunRecord::duration);
        let RunRecord { period, attempt, holder, token, host, pid, outcome, reason, .. } = any();
        _ = (RunOutcome::Running, RunOutcome::Succeeded, RunOutcome::Failed, RunOutcome::Abandoned);
        _ = (Evidence::Confirmed, Evidence::Declared, Evidence::Refuted, Evidence::Unknown, Evidence::Documented);
        let (Finding { evidence, .. }, Require { run_records, leases, .. }) = any();
        let Guarantees { run_records, limits, upgrade_yields, holder_times, numeric_names, leases, .. } = any();
        _ = (Guarantees::run_records, Guarantees::limits, Guarantees::upgrade_yields, Guarantees::holder_times,
            Guarantees::numeric_names, Guarantees::leases, Guarantees::NONE.given(any::<&[Fact]>()));
        let LeaseLimits { shortest_ttl, longest_ttl, longest_hold, ends_with_process, stretches_hold, .. } = any();
        _ = (LeaseLimits::NONE, LeaseLimits::shortest_ttl, LeaseLimits::longest_ttl, LeaseLimits::longest_hold,
            LeaseLimits::ends_with_process, LeaseLimits::stretches_hold);
        let LeaseNeeds { shortest_ttl, longest_ttl, longest_hold, exact_hold, outlives_process, individual_ttl,
            upgrade_before_waiters, holder_times, any_name, .. } = any();
        _ = (LeaseNeeds::NONE, LeaseNeeds::shortest_ttl, LeaseNeeds::longest_ttl, LeaseNeeds::longest_hold,
            LeaseNeeds::exact_hold, LeaseNeeds::outlives_process, LeaseNeeds::individual_ttl,
            LeaseNeeds::upgrade_before_waiters, LeaseNeeds::holder_times, LeaseNeeds::any_name);
        _ = matches!(any(), Shortfall::RunRecords { .. } | Shortfall::ShortestTtl { .. } | Shortfall::LongestTtl { .. }
            | Shortfall::LongestHold { .. } | Shortfall::StretchesHold { .. } | Shortfall::EndsWithProcess { .. }
            | Shortfall::IndividualTtl { .. } | Shortfall::UpgradeYields { .. } | Shortfall::HolderTimes { .. }
            | Shortfall::NumericNames { .. });
    }
}

mod blocking_names {
    use super::*;
    use leasehold::blocking::{BlockingGuard, Election, FencedGuard, Job, Leader, Lock, LockGuard, Locks};
    fn generic<G: Guard>(lock: Lock<G>, job: Job<G>, election: Election<G>) {
        _ = (Lock::<G>::once_per, Lock::<G>::name, Job::<G>::retry);
        let _: Result<u8> = lock.run(|_: &BlockingGuard<G>| 1);
        let _: Result<Option<u8>> = lock.try_run(|_: &BlockingGuard<G>| 1);
        let _: Job<G> = lock.once_for("id");
        let _: Result<Option<Result<u8, String>>> = job.run(|_: &Run<G>| Ok(1));
        let _: Result<Option<Result<u8, String>>> = job.try_run(|_: &Run<G>| Ok(1));
        let _: Result<Option<Leader<G>>> = election.try_campaign("value");
    }
    fn plain(locks: Locks) {
        _ = (LockGuard::detach, FencedGuard::detach);
        _ = (locks.release_holder("name", any()), locks.extend_holder("name", any(), any()));
    }
}

mod store_names {
    use super::*;
    use leasehold::store::{Evidence, Fact, LeaseLimits, RunStore, StoredRuns};
    use leasehold::store::kit::{MISTAKE_TARGET, duration_mistake, read_secret, read_text, redact, redact_value,
        resembles_store_url, warn_of_mistake};
    use leasehold::store::kit::sql::{FailOver, Loan, Pools, TlsMode};
    use leasehold::testing::{Call, Random, TestStore};
    fn generic<S: LockStore, R: RunStore, C: Connector + Clone>(pools: Pools<C>) {
        _ = (S::facts, S::run_store, S::bounds_scans, S::migrates_on_write, R::read_runs, R::replace_runs, R::list_runs);
        _ = (Pools::<C>::dedicated, Pools::<C>::is_borrowed, Pools::<C>::get, Pools::<C>::runtime,
            Pools::<C>::close_idle, Pools::<C>::batcher::<(), ()>);
        _ = (Pools::<C>::borrowed(any(), any(), async {}), pools.run(async {}));
    }
    fn plain() {
        let Fact { code, subject, evidence, reason, remedy, records, tokens, .. } = any();
        _ = (Fact::confirmed("", ""), Fact::documented("", ""), Fact::refuted("", "", ""), Fact::unknown("", "", ""));
        _ = any::<Fact>().protects(Fault::Crash).protects_records(Faults::ALL).about("");
        _ = (Fact::declared, Fact::declared_durable, Fact::holds, Fact::finding);
        let (StoredRuns { text, version, .. }, Contention { has_leased_entry, .. }) = any();
        _ = (StoredRuns::MAX_BYTES, StoredRuns::new(""), StoredRuns::with_version);
        _ = (Contention::ENTRY_TTL, Contention::with_leased_entry, RenewalBatch::fail, RenewalBatch::failure);
        _ = (Claim::vote, Claim::session, Claim::token, Claim::set_token, Claim::leaves_mark, PemFile::mismatch);
        _ = Loan { pool: 0, max_connections: 0, settings: String::new() };
        _ = (FailOver::declare, TlsMode::check_files, Call::ReadRuns, Call::ReplaceRuns, TestStore::like);
        _ = any::<Random>().supply(|| ());
    }
}

mod server_names {
    use super::*;
    use leasehold::{consul::ConsulConfig, etcd::EtcdConfig, mysql::MySqlConfig, postgres::PostgresConfig,
        redis::RedisConfig, sqlite::SqliteConfig, zk::ZkConfig};
    use leasehold::http::name_from_path;
    fn plain() {
        let ConsulConfig { tls_server_name, durable, .. } = any();
        let RedisConfig { verify_certificate, verify_hostname, durable, failover, .. } = any();
        _ = (any::<EtcdConfig>().durable, any::<MySqlConfig>().durable, any::<PostgresConfig>().durable,
            any::<SqliteConfig>().durable, any::<ZkConfig>().durable);
        _ = (ConsulConfig::durable, EtcdConfig::durable, MySqlConfig::durable, RedisConfig::durable,
            SqliteConfig::durable, ZkConfig::durable, leasehold::mysql::FenceCondition::with_single_writer);
    }
}

#[cfg(feature = "kubernetes")]
mod kubernetes_names {
    use super::*;
    use leasehold::kubernetes::{FINDING_CODES, KubernetesConfig, KubernetesDriver, KubernetesStore, LeaseVersion,
        Leases, connect};
    fn plain() {
        let KubernetesConfig { namespace, kubeconfig, context, server, durable, response_timeout, clock_skew, .. } = any();
        _ = (KubernetesConfig::new(""), KubernetesConfig::from_url, KubernetesDriver, KubernetesStore::backend,
            KubernetesStore::prune);
    }
}

#[cfg(feature = "s3")]
mod s3_names {
    use super::*;
    use leasehold::s3::{Bucket, FINDING_CODES, S3Config, S3Credentials, S3Driver, S3Store, connect};
    fn plain() {
        let S3Config { bucket, prefix, endpoint, region, credentials, ca, durable, connect_timeout, response_timeout,
            clock_skew, .. } = any();
        let S3Credentials { key_id, secret, session_token, .. } = any();
        _ = (S3Config::new(""), S3Config::from_url, S3Driver, S3Store::backend, S3Store::prune);
    }
}

mod test_crate_names {
    use super::*;
    use lock_conformance::SharedServer;
    use lock_testkit::{Consul, ConsulServer, Etcd, EtcdGrpcProxy, EtcdMember, KubeScheduler, Kubernetes, Maintenance,
        ManagedRedis, MariaDb, Minio, MySqlGroup, PgBouncer, PostgresServer, RedisSentinels, RedisServer, RedisUser,
        Release, ZooKeeper, ZooKeeperServer, is_full_tier, may_use_root};
    fn plain() {
        _ = (Etcd::start_grpc_proxy, Etcd::require_login, Etcd::move_leader, Etcd::add_member, Etcd::remove_member,
            EtcdGrpcProxy::endpoint, EtcdMember::stop);
        _ = (Consul::start_with_acl, Consul::create_token, Consul::add_server, Consul::remove_server, Consul::federate,
            ConsulServer::leave);
        _ = (Kubernetes::start, Kubernetes::ca, Kubernetes::admin_url, Kubernetes::create_namespace, Kubernetes::deploy,
            Kubernetes::lease_path, Kubernetes::request, Kubernetes::start_scheduler, KubeScheduler::refusals);
        _ = (Maintenance::new([0]), Maintenance::ttl, Maintenance::may_end_leases,
            Maintenance::may_change_realm, Maintenance::may_lose_new_grants);
        _ = (MySqlGroup::start, MySqlGroup::member, MySqlGroup::ports, MySqlGroup::hosts, MySqlGroup::join,
            MySqlGroup::primary, MySqlGroup::set_as_primary, MariaDb::stop, MariaDb::upgrade_to);
        _ = (Minio::LOGIN, Minio::start, Minio::start_with_tls, Minio::endpoint, Minio::url, Minio::url_with_policy,
            Minio::request);
        _ = (PostgresServer::client, PostgresServer::set, PostgresServer::stop, PostgresServer::start_as_standby_of,
            PostgresServer::upgrade_to, PgBouncer::start_with_passwords);
        _ = (ManagedRedis::like_elasticache, ManagedRedis::like_memorystore, ManagedRedis::like_memorydb,
            ManagedRedis::url_with, RedisSentinels::ports, RedisSentinels::switch_over, RedisServer::stop,
            RedisServer::upgrade, RedisServer::back_up, RedisUser::settings, RedisUser::login);
        _ = (Release::Etcd37, Release::MySql84, Release::MySql9, Release::Postgres18, Release::Redis8, Release::Valkey9,
            Release::ZooKeeper39, Release::Kubernetes134, Release::Minio2025, Release::name, Release::selected,
            Release::directory, Release::program, Release::Etcd37.select(|| ()));
        _ = (ZooKeeper::start_stock, ZooKeeper::member, ZooKeeperServer::stop, ZooKeeperServer::upgrade,
            ZooKeeperServer::purge, ZooKeeperServer::java);
    }
}
