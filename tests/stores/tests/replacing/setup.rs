//! The servers and the other client of a row. The servers are dedicated, so that a row's names are used as printed.

use std::process::Command;

use lock_testkit::{Etcd, Kubernetes, MariaDb, PostgresServer, RedisServer, ZooKeeper};

use crate::clients::{Client, Etcdctl, Interactive, Scheduler};
use crate::guide::Row;
use crate::programs::{java, python, rust};

/// Calls `test` with leasehold's URL and the other client.
pub(crate) fn with_client<T>(row: &Row, test: impl FnOnce(&str, &mut dyn Client) -> T) -> T {
    match row.scheme() {
        "redis" => {
            let server = RedisServer::start(&[]);
            test(&url(row, &address(server.port())), &mut redis_client(row, &server))
        }
        "redlock" => {
            // A new server votes at once only if it syncs every write.
            let servers = [(); 3].map(|()| RedisServer::start(&["--appendonly", "yes", "--appendfsync", "always"]));
            let hosts = servers.each_ref().map(|server| address(server.port())).join(",");
            test(&format!("{}&member_timeout=5s", url(row, &hosts)), &mut library(row, &hosts))
        }
        "postgres" => {
            let server = PostgresServer::start(&[]);
            let url = url(row, &address(server.port())).replace("USER", "postgres").replace("DB", "postgres");
            test(&url, &mut postgres_client(row, &server))
        }
        "mysql" => {
            let server = MariaDb::start(&[]);
            let url = url(row, &address(server.port())).replace("USER", "root").replace("DB", "locks");
            let lock = format!("select {}('{}', 0);", row.client, row.lock);
            let unlock = format!("select release_lock('{}');", row.lock);
            test(&url, &mut Interactive::shell(server.client().arg("--unbuffered"), lock, unlock))
        }
        "etcd" => {
            assert_eq!(row.client, "etcd mutex");
            let server = Etcd::start(1);
            test(&url(row, &server.endpoints()[0]), &mut Etcdctl { server: &server, name: &row.lock, process: None })
        }
        "zk" => {
            let server = ZooKeeper::start(1);
            let host = &server.endpoints()[0];
            test(&url(row, host), &mut library(row, host))
        }
        "kubernetes" => on_kubernetes(row, test),
        scheme => panic!("unknown store {scheme}"),
    }
}

fn on_kubernetes<T>(row: &Row, test: impl FnOnce(&str, &mut dyn Client) -> T) -> T {
    let cluster = Kubernetes::start();
    let (namespace, name) = row.lock.split_once('/').unwrap();
    cluster.create_namespace(namespace);
    let admin_url = cluster.admin_url(namespace);
    let (_, parameters) = admin_url.split_once('?').unwrap();
    let url = format!("{}?{parameters}&response_timeout=30s", row.url);
    match row.client.as_str() {
        "client-go leader election" => test(&url, &mut Scheduler { cluster: &cluster, namespace, name, leader: None }),
        "kube-leader-election" => {
            let kubeconfig = parameters.split('&').find_map(|pair| pair.strip_prefix("kubeconfig=")).unwrap();
            test(&url, &mut Interactive::program(rust("kube-client"), &[kubeconfig, namespace, name]))
        }
        client => panic!("unknown client {client}"),
    }
}

fn redis_client(row: &Row, server: &RedisServer) -> Interactive {
    if row.client != "Redis SET NX PX" {
        return library(row, &address(server.port()));
    }
    let mut shell = Command::new("redis-cli");
    shell.args(["-u", &server.url()]);
    Interactive::shell(&mut shell, format!("SET {} other NX PX 600000", row.lock), format!("DEL {}", row.lock))
}

fn postgres_client(row: &Row, server: &PostgresServer) -> Interactive {
    if row.client == "pg_advisory_lock" {
        let lock = format!("select pg_try_advisory_lock({});", row.lock);
        let unlock = format!("select pg_advisory_unlock({});", row.lock);
        return Interactive::shell(&mut server.psql_command(), lock, unlock);
    }
    server.psql(
        "create table shedlock (name text primary key, lock_until timestamp, locked_at timestamp, locked_by text)",
    );
    library(row, &address(server.port()))
}

fn library(row: &Row, hosts: &str) -> Interactive {
    let command = match row.client.as_str() {
        "redis-py Lock" => python("redis-py"),
        "kazoo Lock with its defaults" => python("kazoo"),
        "kazoo Lock with extra_lock_patterns" => python("kazoo-patterns"),
        "rslock" | "rslock on several servers" => rust("rslock-client"),
        "Redisson RLock" => java("redisson"),
        "ShedLock on Redis" => java("shedlock-redis"),
        "ShedLock on JDBC" => java("shedlock-jdbc"),
        "Curator InterProcessMutex" => java("curator-mutex"),
        "Curator InterProcessReadWriteLock, reader" => java("curator-read"),
        "Curator InterProcessReadWriteLock, writer" => java("curator-write"),
        "Curator InterProcessSemaphoreMutex" => java("curator-semaphore"),
        client => panic!("unknown client {client}"),
    };
    Interactive::program(command, &[hosts, &row.lock])
}

fn address(port: u16) -> String {
    format!("127.0.0.1:{port}")
}

fn url(row: &Row, hosts: &str) -> String {
    let separator = if row.url.contains('?') { '&' } else { '?' };
    let url = row.url.replace("HOSTS", hosts).replace("HOST", hosts);
    format!("{url}{separator}connect_timeout=30s&response_timeout=30s")
}
