//! Processes that run for months, while the credentials of each store are rotated and revoked.

#![allow(clippy::unwrap_used, reason = "tests fail by panicking")]

mod certificates;
mod cloud;
mod consensus;
mod deployment;
mod host;
mod read_only;
mod redis;
mod scenario;
mod serve_token;
mod sql;
mod workers;

use self::scenario::{with_leader_and_job, with_waiter};

/// Defines a test for each row. Quorums and advisory locks have no elections.
macro_rules! deployments {
    ($($name:ident => $scenario:expr,)+) => {
        $(#[test]
        fn $name() {
            $scenario;
        })+
    };
}

deployments! {
    redis_password_file => with_leader_and_job(redis::single()),
    redis_sentinel_password_file => with_leader_and_job(redis::sentinel()),
    redis_cluster_password_file => with_leader_and_job(redis::cluster()),
    redis_redlock_password_file => with_waiter(redis::redlock()),
    redis_quorum_password_files => with_waiter(redis::quorum()),
    redis_move_password_files => with_leader_and_job(redis::moving()),
    redis_certificate => with_leader_and_job(certificates::redis()),
    postgres_password_file => with_leader_and_job(sql::postgres("")),
    postgres_advisory_password_file => with_waiter(sql::postgres("&mode=advisory&key_form=sqlx")),
    postgres_pgpass => with_leader_and_job(sql::postgres_with_pgpass()),
    postgres_service_file => with_leader_and_job(sql::postgres_with_service_file()),
    mysql_password_file => with_leader_and_job(sql::mysql("")),
    mysql_advisory_password_file => with_waiter(sql::mysql("&mode=advisory")),
    etcd_password_file => with_leader_and_job(consensus::etcd()),
    etcd_certificate => with_leader_and_job(certificates::etcd()),
    zk_password_file => with_leader_and_job(consensus::zookeeper()),
    consul_token_file => with_leader_and_job(consensus::consul()),
    kubernetes_kubeconfig => with_leader_and_job(cloud::kubernetes()),
    kubernetes_certificate => with_leader_and_job(certificates::kubernetes()),
    s3_profile => with_leader_and_job(cloud::s3()),
    azure_key_file => with_leader_and_job(cloud::azure()),
}
