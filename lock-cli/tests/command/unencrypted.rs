//! A URL that asks for TLS gets it, or connecting fails.

use lock_testkit::fixture::{unique_mariadb_url, unique_postgres_url};
use lock_testkit::{Authority, Azurite, MariaDb, Minio, MongoDb, Nats, PostgresServer, free_port};

use self::Outcome::{Failed, Refused, Silent};
use crate::command::sandbox::{CommandOutput, Sandbox};

const CA: &str = "ca=ca.pem";
const IDENTITY: &str = "certificate=client.pem&key=client.key";
const NO_TLS: &str = "server does not support TLS; enable it there";

#[derive(Clone, Copy, Debug)]
enum Outcome {
    /// The URL is refused with this text.
    Refused(&'static str),
    /// The client insists on TLS, and cannot connect.
    Failed,
    /// Locks work without a warning.
    Silent,
}

/// A directory with the TLS files that the parameters name.
struct Client {
    sandbox: Sandbox,
    authority: Authority,
}

impl Client {
    fn new() -> Client {
        let sandbox = Sandbox::new();
        let authority = Authority::new();
        authority.sign("client", "DNS:client.test");
        for name in ["ca.pem", "client.pem", "client.key"] {
            std::fs::copy(authority.file(name), sandbox.path(name)).unwrap();
        }
        std::fs::write(sandbox.path("both.pem"), sandbox.read("client.pem") + &sandbox.read("client.key")).unwrap();
        Client { sandbox, authority }
    }

    /// Prepares the store, which shows that its URL works without TLS parameters.
    fn init(&self, url: &str) -> String {
        let url = with(url, "response_timeout=30s");
        let result = self.sandbox.exec(&["init", &url]);
        assert_eq!(result.code, Some(0), "{result:?}");
        url
    }

    fn check(&self, url: &str, all_parameters: &[&str], expected: Outcome) {
        for parameters in all_parameters {
            let url = with(url, parameters);
            let mut doctor = self.sandbox.leasehold(&["doctor", "--json", &url]);
            let result = CommandOutput::of(doctor.env("LEASEHOLD_LOG", "warn").output().unwrap());
            let json = result.json();
            let findings = json["findings"].as_array().unwrap();
            let has = |code: &str, severity: &str| {
                findings.iter().any(|finding| finding["code"] == code && finding["severity"] == severity)
            };
            let warnings = result.err.lines().filter(|line| line.starts_with("leasehold: warning: ")).count();
            let is_expected = match expected {
                Refused(text) => result.code == Some(78) && result.err.contains(text),
                Failed => has("connection", "error"),
                Silent => has("test-lock", "info") && warnings == 0,
            };
            assert!(is_expected, "{url}: expected {expected:?}: {result:?}");
        }
    }
}

fn with(url: &str, parameters: &str) -> String {
    let separator = if url.contains('?') { '&' } else { '?' };
    format!("{url}{separator}{parameters}")
}

#[test]
fn tls_parameters_on_a_plain_scheme_are_enforced_or_refused() {
    let client = Client::new();

    // These are refused before they connect.
    let host = format!("127.0.0.1:{}", free_port());
    for (scheme, path, own, text) in [
        ("redis", "", "ssl_cert_reqs=required", "requires TLS; use rediss://"),
        ("redis-cluster", "", "ssl_ca_certs=ca.pem", "add tls=true"),
        ("redis-sentinel", "/main", "verify_hostname=true", "add tls=true"),
        ("etcd", "/app", "key=client.key", "requires TLS; use etcds://"),
        ("zk", "/app", "key=client.key", "requires TLS; use zks://"),
        ("consul", "/app", "tls_server_name=agent", "requires TLS; use consuls://"),
    ] {
        client.check(&format!("{scheme}://{host}{path}"), &[CA, IDENTITY, own], Refused(text));
    }
    let url = format!("redlock://{host},127.0.0.1:{},127.0.0.1:{}", free_port(), free_port());
    client.check(&url, &[CA, IDENTITY], Refused("add tls=true"));
    for url in ["sqlite:locks.db", &format!("kubernetes://app?server=http://{host}&kubeconfig=none")] {
        client.check(url, &[CA, IDENTITY], Refused("unknown parameter"));
    }

    let url = client.init(&unique_postgres_url());
    client.check(&url, &[CA, IDENTITY, "sslrootcert=ca.pem", "ssl_min_protocol_version=TLSv1.3"], Refused(NO_TLS));
    client.check(&url, &["sslmode=require", "ssl=true", "requiressl=1", "sslrootcert=system"], Refused("TLS"));
    client.check(&with(&url, CA), &["sslmode=prefer", "sslmode=allow", "sslmode=disable"], Silent);
    check_postgres_environment(&client, &url);

    let url = client.init(&unique_mariadb_url());
    client.check(&url, &[IDENTITY, "ssl-cert=client.pem&ssl-key=client.key"], Refused(NO_TLS));
    client.check(&url, &[CA, "sslmode=require", "tls=true", "useSSL=true"], Refused("TLS"));
    client.check(&with(&url, IDENTITY), &["sslmode=prefer", "sslmode=allow", "sslmode=disable"], Silent);

    let mongodb = MongoDb::start(1);
    let url = client.init(&mongodb.url("app"));
    client.check(&url, &["tlsAllowInvalidHostnames=true"], Refused("add tls=true"));
    client.check(&url, &["appName=app;tls=true", "tls=true&appName=app;tlsCAFile=ca.pem"], Refused("with &"));
    client.check(&url, &["w=1;tls=true", "w=1;j=true;SSL=true", "w=1;tlsCAFile=ca.pem"], Refused("with &"));
    client.check(
        &with(&url, "connect_timeout=1s"),
        &[CA, "certificate=both.pem", "tls=true", "tlsInsecure=true"],
        Failed,
    );
    client.check(&url, &["w=1;j=true", "w=1;tls=false", "tls=false&tlsAllowInvalidHostnames=true"], Silent);

    let nats = Nats::start(1);
    let url = client.init(&nats.url("locks"));
    client.check(&with(&url, "connect_timeout=1s"), &[CA, IDENTITY, "tls=true"], Failed);

    let minio = Minio::start();
    check_object_store(&client, &minio.url("app"));
}

#[test]
#[ignore = "full tier"]
fn ca_for_a_plain_azure_endpoint_is_refused() {
    let azurite = Azurite::start();
    check_object_store(&Client::new(), &azurite.url("app"));
}

/// The server at `url` has no TLS.
fn check_postgres_environment(client: &Client, url: &str) {
    let run = |url: &str, variables: &[(&str, &str)]| {
        let mut command = client.sandbox.leasehold(&["run", "--store", url, "demo", "true"]);
        CommandOutput::of(
            command.env("HOME", client.sandbox.path("")).envs(variables.iter().copied()).output().unwrap(),
        )
    };
    std::fs::create_dir(client.sandbox.path(".postgresql")).unwrap();
    std::fs::copy(client.sandbox.path("ca.pem"), client.sandbox.path(".postgresql/root.crt")).unwrap();
    let files = [("PGSSLROOTCERT", "ca.pem"), ("PGSSLCERT", "client.pem"), ("PGSSLKEY", "client.key")];
    for variables in [&[][..], &files] {
        let result = run(url, variables);
        assert_eq!(result.code, Some(0), "{variables:?} turned TLS on: {result:?}");
    }
    for parameter in [CA, "requiressl=1"] {
        let result = run(&with(url, parameter), &[("PGSSLMODE", "prefer")]);
        assert!(result.code == Some(78) && result.err.contains(NO_TLS), "{parameter}: {result:?}");
    }
}

fn check_object_store(client: &Client, url: &str) {
    let url = client.init(url);
    client.check(&url, &[CA], Refused("use an https:// endpoint"));
    client.check(&url, &[IDENTITY], Refused("unknown parameter"));
}

#[test]
fn postgres_needs_no_sslmode_beside_a_ca() {
    let client = Client::new();
    client.authority.sign("server", "IP:127.0.0.1");
    let sockets = tempfile::tempdir().unwrap();
    std::fs::set_permissions(sockets.path(), std::os::unix::fs::PermissionsExt::from_mode(0o777)).unwrap();
    let server = PostgresServer::start(&[
        "ssl=on",
        &format!("ssl_cert_file={}", client.authority.file("server.pem")),
        &format!("ssl_key_file={}", client.authority.file("server.key")),
        &format!("unix_socket_directories={}", sockets.path().display()),
    ]);
    let url = client.init(&server.url());
    client.check(&url, &[CA, &format!("{CA}&{IDENTITY}"), &format!("{CA}&host={}", sockets.path().display())], Silent);
}

#[test]
fn mysql_needs_no_sslmode_beside_a_ca() {
    let client = Client::new();
    client.authority.sign("server", "IP:127.0.0.1");
    let server = MariaDb::start(&[
        &format!("--ssl-cert={}", client.authority.file("server.pem")),
        &format!("--ssl-key={}", client.authority.file("server.key")),
        &format!("--ssl-ca={}", client.authority.file("ca.pem")),
    ]);
    client.check(&client.init(&server.url()), &[CA, &format!("{CA}&{IDENTITY}")], Silent);
}
