//! Servers with an administrator and the documented read-only user.

use std::fs;
use std::process::Stdio;

use lock_testkit::{
    Azurite, Consul, Etcd, MariaDb, Minio, PostgresServer, RedisCluster, RedisSentinels, RedisServer, ZooKeeper,
    redlock_url, wait_until,
};
use serde_json::Value;
use tempfile::NamedTempFile;

use crate::deployment::TIMEOUTS;

macro_rules! documented {
    ($file:literal) => {
        include_str!(concat!("../../../../docs/deploy/read-only/", $file))
    };
}

pub(super) struct Users {
    pub(super) admin_url: String,
    /// Returns the reader's URL. It owns the servers, and is called once the store exists.
    pub(super) create_reader: Box<dyn Fn() -> String>,
    /// The store has read locks.
    pub(super) has_readers: bool,
    /// The store also has semaphores and elections.
    pub(super) has_jobs_and_queues: bool,
    /// The reader may see the server's settings.
    pub(super) has_diagnosis: bool,
}

impl Users {
    fn new(admin_url: String, create_reader: impl Fn() -> String + 'static) -> Users {
        let create_reader = Box::new(create_reader);
        Users { admin_url, create_reader, has_readers: true, has_jobs_and_queues: true, has_diagnosis: true }
    }

    pub(super) fn without_diagnosis(self) -> Users {
        Users { has_diagnosis: false, ..self }
    }
}

fn commands(file: &str) -> impl Iterator<Item = &str> {
    file.lines().filter(|line| !line.starts_with('#'))
}

pub(super) fn documented_redis_rules() -> &'static str {
    commands(documented!("redis.acl")).next().unwrap().strip_prefix("ACL SETUSER monitor ").unwrap()
}

fn redis_users<S: 'static>(
    url: &str,
    mut topology: S,
    servers: fn(&mut S) -> &mut [RedisServer],
    rules: &str,
) -> Users {
    let mut command = vec!["ACL", "SETUSER", "monitor", "on", ">PASSWORD"];
    command.extend(rules.split(' '));
    for server in servers(&mut topology) {
        assert_eq!(server.cli(&command), "OK");
    }
    let url = format!("{url}?{TIMEOUTS}");
    Users::new(url.clone(), move || {
        let _owned = &topology;
        url.replace("://", "://monitor:PASSWORD@")
    })
}

pub(super) fn redis(rules: &str) -> Users {
    let server = RedisServer::start(&["--appendonly", "yes", "--appendfsync", "always"]);
    redis_users(&server.url(), server, std::slice::from_mut, rules)
}

pub(super) fn redis_sentinel() -> Users {
    let sentinels = RedisSentinels::start(&[]);
    redis_users(&sentinels.url(), sentinels, RedisSentinels::servers, documented_redis_rules())
}

pub(super) fn redis_cluster() -> Users {
    let cluster = RedisCluster::start_without_replicas(&[]);
    redis_users(&cluster.url(), cluster, RedisCluster::servers, documented_redis_rules())
}

pub(super) fn redlock() -> Users {
    let start = |_| RedisServer::start(&["--appendonly", "yes", "--appendfsync", "always"]);
    let members: Vec<_> = (0..3).map(start).collect();
    let users = redis_users(&redlock_url(&members), members, Vec::as_mut_slice, documented_redis_rules());
    Users { has_jobs_and_queues: false, ..users }
}

pub(super) fn postgres() -> Users {
    let server = PostgresServer::start(&[]);
    let place = format!("127.0.0.1:{}/postgres?{TIMEOUTS}", server.port());
    Users::new(format!("postgres://postgres@{place}"), move || {
        server.psql(documented!("postgres.sql"));
        format!("postgres://monitor:PASSWORD@{place}")
    })
}

pub(super) fn mysql() -> Users {
    let server = MariaDb::start(&[]);
    server.sql("create user app@'127.0.0.1'; grant all on *.* to app@'127.0.0.1'");
    let place = format!("127.0.0.1:{}/locks?{TIMEOUTS}", server.port());
    Users::new(format!("mysql://app@{place}"), move || {
        server.sql(&format!("use locks;\n{}", documented!("mysql.sql")));
        format!("mysql://monitor:PASSWORD@{place}")
    })
}

pub(super) fn etcd() -> Users {
    let etcd = Etcd::start(1);
    etcd.require_login("app", "app", "locks/");
    let place = format!("{}/locks?{TIMEOUTS}", etcd.endpoints()[0]);
    Users::new(format!("etcd://root:r00t@{place}"), move || {
        for line in commands(documented!("etcd.txt")) {
            let mut command = etcd.etcdctl();
            command.args(["--dial-timeout=60s", "--command-timeout=60s", "--user", "root:r00t"]);
            assert!(command.args(line.split(' ').skip(1)).stdout(Stdio::null()).status().unwrap().success(), "{line}");
        }
        format!("etcd://monitor:PASSWORD@{place}")
    })
}

pub(super) fn zookeeper() -> Users {
    const MODULE: &str = "org.apache.zookeeper.server.auth.DigestLoginModule required";
    let logins = NamedTempFile::new().unwrap();
    let server = format!(r#"Server {{ {MODULE} user_app="app" user_monitor="PASSWORD"; }};"#);
    fs::write(&logins, format!(r#"{server} Client {{ {MODULE} username="app" password="app"; }};"#)).unwrap();
    let login_file = format!("java.security.auth.login.config={}", logins.path().display());
    let provider = "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider";
    let zookeeper = ZooKeeper::start_configured(&[provider], &[&login_file]);
    let endpoint = zookeeper.endpoints().remove(0);
    let place = format!("{endpoint}/locks?auth=sasl&tick=500ms&{TIMEOUTS}");
    Users::new(format!("zk://app:app@{place}"), move || {
        let mut client = zookeeper.server(0).java();
        client.arg(format!("-Djava.security.auth.login.config={}", logins.path().display()));
        client.args(["org.apache.zookeeper.ZooKeeperMain", "-server", &endpoint]);
        let output = client.args(commands(documented!("zk.txt")).next().unwrap().split(' ')).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        format!("zk://monitor:PASSWORD@{place}")
    })
}

pub(super) fn consul() -> Users {
    let consul = Consul::start_with_acl(1);
    let place = format!("{}/locks?{TIMEOUTS}", consul.endpoints()[0]);
    let admin = consul.create_token(&documented!("consul.hcl").replace(r#""read""#, r#""write""#));
    let users = Users::new(format!("consul://{admin}@{place}"), move || {
        format!("consul://{}@{place}", consul.create_token(documented!("consul.hcl")))
    });
    Users { has_readers: false, ..users }
}

pub(super) fn kubernetes() -> Users {
    let cluster = crate::cloud::Cluster::start();
    let kubeconfig = NamedTempFile::new().unwrap();
    Users::new(format!("{}&response_timeout=20s", cluster.server.admin_url("locks")), move || {
        let (core, rbac) = ("/api/v1/namespaces/locks", "/apis/rbac.authorization.k8s.io/v1/namespaces/locks");
        let paths = [format!("{core}/serviceaccounts"), format!("{rbac}/roles"), format!("{rbac}/rolebindings")];
        for (path, document) in paths.iter().zip(documented!("kubernetes.yaml").split("\n---\n")) {
            cluster.request("POST", path, document);
        }
        let review = "spec: { user: 'system:serviceaccount:locks:leasehold-monitor', resourceAttributes: \
                      { namespace: locks, verb: get, group: coordination.k8s.io, resource: leases } }";
        wait_until("the Role to apply", || {
            let answer = cluster.request("POST", "/apis/authorization.k8s.io/v1/subjectaccessreviews", review);
            answer["status"]["allowed"] == Value::Bool(true)
        });
        let issued = cluster.request("POST", &format!("{core}/serviceaccounts/leasehold-monitor/token"), "spec: {}");
        let user = format!("token: {}", issued["status"]["token"].as_str().unwrap());
        fs::write(&kubeconfig, cluster.kubeconfig(&user)).unwrap();
        format!("kubernetes://locks?kubeconfig={}&response_timeout=20s", kubeconfig.path().display())
    })
}

pub(super) fn s3() -> Users {
    let server = Minio::start();
    Users::new(format!("{}&{TIMEOUTS}", server.url("app")), move || {
        format!("{}&{TIMEOUTS}", server.url_with_policy("app", documented!("s3.json")))
    })
}

pub(super) fn azure() -> Users {
    /// Made with Azurite's key, for the documented permissions.
    const SIGNATURE: &str = "muDhwBT2%2FEaaQbyJMTtp7FO9Q7ElVM3UDiOgjjbncTI%3D";
    let server = Azurite::start();
    Users::new(format!("{}&{TIMEOUTS}", server.url("app")), move || {
        let permissions = commands(documented!("azure.txt")).next().unwrap();
        let token = format!("sv=2019-12-12&ss=b&srt=sco&{permissions}&se=2099-01-01T00%3A00%3A00Z&sig={SIGNATURE}");
        let token = token.replace('%', "%25").replace('&', "%26").replace('=', "%3D");
        format!("az://locks/app?account=testaccount&sas_token={token}&endpoint={}&{TIMEOUTS}", server.endpoint())
    })
}
