//! TLS for every store, with all clients and their TLS dependencies linked into one executable.

use std::path::Path;
use std::process::{Command, Stdio};

use lock_testkit::{MariaDb, PostgresServer, Process, RedisServer, ZooKeeper, free_port, until};

use self::Outcome::{Locked, Refused, Suspected, Unavailable};
use crate::command::sandbox::{CommandOutput, Sandbox, with_long_timeouts};

/// A CA and its certificates, in a temporary directory.
struct Authority(tempfile::TempDir);

impl Authority {
    /// Creates a CA that has signed `server` for this host, `elsewhere` for another host, and `client`.
    fn new() -> Authority {
        let authority = Authority(tempfile::tempdir().unwrap());
        authority.openssl(&format!("req -x509 {KEY} -keyout ca.key -out ca.pem -days 2 -subj /CN=authority"));
        for (file, host) in
            [("server", "IP:127.0.0.1"), ("elsewhere", "DNS:elsewhere.test"), ("client", "DNS:client.test")]
        {
            std::fs::write(
                authority.0.path().join("ext"),
                format!("subjectAltName={host}\nbasicConstraints=CA:FALSE\n"),
            )
            .unwrap();
            // PostgreSQL takes the user name from the certificate's common name.
            authority.openssl(&format!("req {KEY} -keyout {file}.key -out {file}.csr -subj /CN=postgres"));
            let sign = "-CA ca.pem -CAkey ca.key -CAcreateserial -days 2 -extfile ext";
            authority.openssl(&format!("x509 -req -in {file}.csr -out {file}.pem {sign}"));
        }
        authority
    }

    fn openssl(&self, line: &str) {
        let mut command = Command::new("openssl");
        command.args(line.split_whitespace()).current_dir(self.0.path()).stdout(Stdio::null()).stderr(Stdio::null());
        assert!(command.status().unwrap().success(), "openssl {line}; ./test.sh --install --full installs it");
    }

    fn file(&self, name: &str) -> String {
        Path::new(self.0.path()).join(name).display().to_string()
    }
}

const KEY: &str = "-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes";

/// The URL parameter that trusts this CA.
fn ca(of: &Authority) -> String {
    format!("&ca={}", of.file("ca.pem"))
}

/// The URL parameters that present this CA's client certificate.
fn identity(of: &Authority) -> String {
    format!("&certificate={}&key={}", of.file("client.pem"), of.file("client.key"))
}

/// How the command ends.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Outcome {
    Locked,
    /// Exit code 78, with a message about TLS or a certificate.
    Refused,
    /// Exit code 69, with a message that suggests a certificate problem.
    Suspected,
    /// Exit code 69, with any other message.
    Unavailable,
}

/// Runs the command, and checks that a failure is reported in one line.
fn run(sandbox: &Sandbox, url: &str) -> Outcome {
    let result = sandbox.exec(&["run", "--store", url, "demo", "--", "echo", "held"]);
    if result.code == Some(0) {
        assert_eq!((result.out.as_str(), result.err.as_str()), ("held\n", ""), "{url}");
        return Locked;
    }
    println!("{result:?}");
    assert!(result.err.starts_with("leasehold: ") && result.err.lines().count() == 1, "{url}");
    assert!(!result.err.contains('{'), "{url}: a structure is dumped");
    match result.code {
        Some(78) if result.err.contains("TLS") || result.err.contains("certificate") => Refused,
        Some(69) if result.err.contains("certificate") => Suspected,
        Some(69) => Unavailable,
        _ => panic!("{url}: the error gives no reason"),
    }
}

/// Expects these outcomes. `Suspected` is for clients that often lose the alert; a refusal is as good.
fn assert_outcomes(sandbox: &Sandbox, cases: &[(&str, String, Outcome)]) {
    for (what, url, expected) in cases {
        // A server may still be starting, and its reset of a connection may overtake its alert.
        let is_early = |outcome: &Outcome| *expected == Refused && matches!(outcome, Suspected | Unavailable);
        let outcome = until(what, || Some(run(sandbox, url)).filter(|outcome| !is_early(outcome)));
        assert!(outcome == *expected || (outcome, *expected) == (Refused, Suspected), "{what}: {url}: {outcome:?}");
    }
}

#[test]
fn mismatched_key_and_certificate_are_reported() {
    let (sandbox, ours) = (Sandbox::new(), Authority::new());
    let (certificate, key) = (ours.file("client.pem"), ours.file("server.key"));
    let schemes: &[&str] = if cfg!(feature = "consul") { &["rediss", "consuls"] } else { &["rediss"] };
    for scheme in schemes {
        let url = format!("{scheme}://127.0.0.1:{}?certificate={certificate}&key={key}{}", free_port(), ca(&ours));
        let result = sandbox.exec(&["status", "--store", &url, "demo"]);
        let expected = format!("key={key} is invalid: the key does not match the certificate {certificate}");
        assert!(result.code == Some(78) && result.err.contains(&expected), "{result:?}");
    }
}

#[test]
fn redis_without_system_cas_needs_a_ca_unless_it_skips_verification() {
    let (sandbox, ours, port) = (Sandbox::new(), Authority::new(), free_port().to_string());
    let (pem, key) = (ours.file("server.pem"), ours.file("server.key"));
    let settings = ["--tls-port", &port, "--tls-cert-file", &pem, "--tls-key-file", &key, "--tls-auth-clients", "no"];
    let _server = RedisServer::start(&settings);
    let run = |parameters: &str| {
        let url = format!("rediss://127.0.0.1:{port}?connect_timeout=30s&response_timeout=30s{parameters}");
        let mut command = sandbox.leasehold(&["run", "--store", &url, "demo", "true"]);
        CommandOutput::of(command.env("SSL_CERT_FILE", "/dev/null").env_remove("SSL_CERT_DIR").output().unwrap())
    };
    let result = run("");
    assert!(result.code == Some(78) && result.err.contains("set ca to a CA file"), "{result:?}");
    for parameters in [&*ca(&ours), "&verify_certificate=false"] {
        let result = run(parameters);
        assert_eq!(result.code, Some(0), "{parameters}: {result:?}");
    }
}

#[test]
fn postgresql_tls_modes_work() {
    let (sandbox, ours, theirs) = (Sandbox::new(), Authority::new(), Authority::new());
    let directory: std::fs::Permissions = std::os::unix::fs::PermissionsExt::from_mode(0o755);
    std::fs::set_permissions(ours.0.path(), directory).unwrap();
    let start = |certificate: &str| {
        PostgresServer::give_to_server_user(Path::new(&ours.file(&format!("{certificate}.key"))));
        let file = |setting: &str, name: &str| format!("{setting}={}", ours.file(name));
        let certificate_file = file("ssl_cert_file", &format!("{certificate}.pem"));
        let key_file = file("ssl_key_file", &format!("{certificate}.key"));
        let server = PostgresServer::start(&["ssl=on", &certificate_file, &key_file, &file("ssl_ca_file", "ca.pem")]);
        assert_eq!(sandbox.exec(&["init", &with_long_timeouts(server.url())]).code, Some(0));
        server
    };
    let (right, elsewhere, plain) = (start("server"), start("elsewhere"), PostgresServer::start(&[]));
    assert_eq!(sandbox.exec(&["init", &with_long_timeouts(plain.url())]).code, Some(0));
    let url = |server: &PostgresServer, keys: &str| format!("{}&{keys}", with_long_timeouts(server.url()));
    let (ca, other) =
        (format!("sslrootcert={}", ours.file("ca.pem")), format!("sslrootcert={}", theirs.file("ca.pem")));
    let identity = |of: &Authority| format!("sslcert={}&sslkey={}", of.file("client.pem"), of.file("client.key"));
    assert_outcomes(
        &sandbox,
        &[
            ("disable", url(&right, "sslmode=disable"), Locked),
            ("allow", url(&right, "sslmode=allow"), Locked),
            ("prefer", url(&right, "sslmode=prefer"), Locked),
            ("require", url(&right, "sslmode=require"), Locked),
            ("verify-ca", url(&right, &format!("sslmode=verify-ca&{ca}")), Locked),
            ("verify-ca, another name", url(&elsewhere, &format!("sslmode=verify-ca&{ca}")), Locked),
            ("verify-full", url(&right, &format!("sslmode=verify-full&{ca}")), Locked),
            ("a client's certificate", url(&right, &format!("sslmode=verify-full&{ca}&{}", identity(&ours))), Locked),
            ("verify-ca and a client's", url(&right, &format!("sslmode=verify-ca&{ca}&{}", identity(&ours))), Locked),
            ("prefer, no TLS there", url(&plain, "sslmode=prefer"), Locked),
            ("require, no TLS there", url(&plain, "sslmode=require"), Refused),
            ("verify-ca, another authority", url(&right, &format!("sslmode=verify-ca&{other}")), Refused),
            ("verify-full, another authority", url(&right, &format!("sslmode=verify-full&{other}")), Refused),
            ("verify-full, another name", url(&elsewhere, &format!("sslmode=verify-full&{ca}")), Refused),
            (
                "a stranger's certificate",
                url(&right, &format!("sslmode=verify-full&{ca}&{}", identity(&theirs))),
                Refused,
            ),
        ],
    );
}

#[test]
fn mysql_tls_modes_work() {
    let (sandbox, ours, theirs) = (Sandbox::new(), Authority::new(), Authority::new());
    std::fs::set_permissions(ours.0.path(), std::os::unix::fs::PermissionsExt::from_mode(0o755)).unwrap();
    let start = |certificate: &str| {
        PostgresServer::give_to_server_user(Path::new(&ours.file(&format!("{certificate}.key"))));
        let file = |setting: &str, ending: &str| format!("--ssl-{setting}={}.{ending}", ours.file(certificate));
        let server = MariaDb::start(&[&file("cert", "pem"), &file("key", "key")]);
        assert_eq!(sandbox.exec(&["init", &with_long_timeouts(server.url())]).code, Some(0));
        server
    };
    let (right, elsewhere) = (start("server"), start("elsewhere"));
    let url = |server: &MariaDb, mode: &str, of: &Authority| {
        format!("{}&sslmode={mode}&ca={}", with_long_timeouts(server.url()), of.file("ca.pem"))
    };
    assert_outcomes(
        &sandbox,
        &[
            ("disable", url(&right, "disable", &ours), Locked),
            ("prefer", url(&right, "prefer", &ours), Locked),
            ("prefer, another authority", url(&right, "prefer", &theirs), Refused),
            ("require", url(&right, "require", &ours), Locked),
            ("require, another authority", url(&right, "require", &theirs), Refused),
            ("verify-ca", url(&right, "verify-ca", &ours), Locked),
            ("verify-ca, another name", url(&elsewhere, "verify-ca", &ours), Locked),
            ("verify-ca, another authority", url(&right, "verify-ca", &theirs), Refused),
            ("verify-full", url(&right, "verify-full", &ours), Locked),
            ("verify-full, another name", url(&elsewhere, "verify-full", &ours), Refused),
        ],
    );
}

#[test]
fn redis_tls_modes_work() {
    let (sandbox, ours, theirs) = (Sandbox::new(), Authority::new(), Authority::new());
    let start = |certificate: &str, clients: &str| {
        let port = free_port();
        let (pem, key) = (ours.file(&format!("{certificate}.pem")), ours.file(&format!("{certificate}.key")));
        let own = ["--tls-port", &port.to_string(), "--tls-cert-file", &pem, "--tls-key-file", &key].map(str::to_owned);
        let others = ["--tls-ca-cert-file", &ours.file("ca.pem"), "--tls-auth-clients", clients].map(str::to_owned);
        let settings: Vec<_> = own.iter().chain(&others).map(String::as_str).collect();
        (RedisServer::start(&settings), format!("rediss://127.0.0.1:{port}?connect_timeout=4s"))
    };
    let ((_strict, strict), (_open, open)) = (start("server", "yes"), start("server", "no"));
    let (_elsewhere, elsewhere) = start("elsewhere", "no");
    assert_outcomes(
        &sandbox,
        &[
            ("an authority", format!("{open}{}", ca(&ours)), Locked),
            ("a client's certificate", format!("{strict}{}{}", ca(&ours), identity(&ours)), Locked),
            ("another authority", format!("{open}{}", ca(&theirs)), Refused),
            ("the system's authorities", open, Refused),
            ("another name", format!("{elsewhere}{}", ca(&ours)), Refused),
            ("no certificate", format!("{strict}{}", ca(&ours)), Refused),
            ("a stranger's certificate", format!("{strict}{}{}", ca(&ours), identity(&theirs)), Refused),
        ],
    );
}

#[test]
fn etcd_tls_modes_work() {
    let (sandbox, ours, theirs) = (Sandbox::new(), Authority::new(), Authority::new());
    let start = |certificate: &str, more: &[&str]| {
        let (port, peer) = (free_port(), format!("http://127.0.0.1:{}", free_port()));
        let url = format!("https://127.0.0.1:{port}");
        let (pem, key) = (ours.file(&format!("{certificate}.pem")), ours.file(&format!("{certificate}.key")));
        let mut command = Command::new("etcd");
        command
            .args(["--listen-client-urls", &url, "--advertise-client-urls", &url, "--logger", "zap"])
            .args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer])
            .args(["--initial-cluster", &format!("default={peer}"), "--data-dir", &ours.file(&format!("data{port}"))])
            .args(["--cert-file", &pem, "--key-file", &key])
            .args(more)
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        (Process::start(&mut command), format!("etcds://127.0.0.1:{port}/app?connect_timeout=4s"))
    };
    let (_open, open) = start("server", &[]);
    let (_strict, strict) = start("server", &["--client-cert-auth", "--trusted-ca-file", &ours.file("ca.pem")]);
    let (_elsewhere, elsewhere) = start("elsewhere", &[]);
    let good = [format!("{open}{}", ca(&ours)), format!("{strict}{}{}", ca(&ours), identity(&ours))];
    for url in &good {
        until("a lock over TLS", || (run(&sandbox, url) == Locked).then_some(()));
    }
    assert_outcomes(
        &sandbox,
        &[
            ("another authority", format!("{open}{}", ca(&theirs)), Refused),
            ("the system's authorities", open.clone(), Refused),
            ("another name", format!("{elsewhere}{}", ca(&ours)), Refused),
            ("no certificate", format!("{strict}{}", ca(&ours)), Suspected),
            ("a stranger's certificate", format!("{strict}{}{}", ca(&ours), identity(&theirs)), Suspected),
            ("no TLS", open.replace("etcds:", "etcd:"), Unavailable),
        ],
    );
}

#[test]
#[ignore = "full tier"]
fn zookeeper_tls_modes_work() {
    let (sandbox, ours, theirs) = (Sandbox::new(), Authority::new(), Authority::new());
    let both = ["server.pem", "server.key"].map(|file| std::fs::read_to_string(ours.file(file)).unwrap());
    std::fs::write(ours.file("both.pem"), both.concat()).unwrap();
    let start = |clients: &str| {
        let port = free_port();
        let lines = [
            format!("secureClientPort={port}"),
            "serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory".to_owned(),
            format!("ssl.keyStore.location={}", ours.file("both.pem")),
            "ssl.keyStore.type=PEM".to_owned(),
            format!("ssl.trustStore.location={}", ours.file("ca.pem")),
            "ssl.trustStore.type=PEM".to_owned(),
            format!("ssl.clientAuth={clients}"),
            "authProvider.x509=org.apache.zookeeper.server.auth.X509AuthenticationProvider".to_owned(),
        ];
        let server = ZooKeeper::start_configured(&lines.each_ref().map(String::as_str), &[]);
        (server, format!("zks://127.0.0.1:{port}/{clients}?tick=500ms&connect_timeout=4s"))
    };
    let ((_strict, strict), (_open, open)) = (start("need"), start("want"));
    // The TLS port opens later than the plaintext port.
    for url in [format!("{open}{}", ca(&ours)), format!("{strict}{}{}", ca(&ours), identity(&ours))] {
        until("a lock over TLS", || (run(&sandbox, &url) == Locked).then_some(()));
    }
    // The ZooKeeper client does not report why a handshake failed.
    assert_outcomes(
        &sandbox,
        &[
            ("another authority", format!("{open}{}", ca(&theirs)), Suspected),
            ("another name", format!("{open}{}", ca(&ours)).replace("127.0.0.1", "localhost"), Suspected),
            ("no certificate", format!("{strict}{}", ca(&ours)), Suspected),
            ("a stranger's certificate", format!("{strict}{}{}", ca(&ours), identity(&theirs)), Suspected),
        ],
    );
}

#[cfg(feature = "consul")]
#[test]
fn consul_tls_modes_work() {
    let (sandbox, ours, theirs, port) = (Sandbox::new(), Authority::new(), Authority::new(), free_port());
    let tls = serde_json::json!({ "https": {
        "verify_incoming": true,
        "ca_file": ours.file("ca.pem"),
        "cert_file": ours.file("server.pem"),
        "key_file": ours.file("server.key"),
    } });
    let _consul = lock_testkit::Consul::start_with_tls(port, &format!(r#""tls": {tls},"#));
    let url = format!("consuls://127.0.0.1:{port}/app?connect_timeout=4s");
    let good = format!("{url}{}{}", ca(&ours), identity(&ours));
    until("a lock over TLS", || (run(&sandbox, &good) == Locked).then_some(()));
    assert_outcomes(
        &sandbox,
        &[
            ("another authority", format!("{url}{}{}", ca(&theirs), identity(&ours)), Refused),
            ("another name", good.replace("127.0.0.1", "localhost"), Refused),
            ("no certificate", format!("{url}{}", ca(&ours)), Suspected),
            ("a stranger's certificate", format!("{url}{}{}", ca(&ours), identity(&theirs)), Suspected),
        ],
    );
}
