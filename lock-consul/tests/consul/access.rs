//! Access control: TLS, client certificates, ACL tokens.

use lock_conformance::{Rotation, survive_rotation};
use lock_consul::ConsulDriver;
use lock_core::{Clock, ErrorKind, Locks, Registry, Result};
use lock_testkit::fixture::create_ca;
use lock_testkit::{Consul, free_port, until};

use crate::child::lock_with;
use crate::fixture::{secs, shared_acl_server, shared_server};
use crate::privileges;

async fn open(url: &str) -> Result<()> {
    let registry = Registry::new().with(ConsulDriver);
    let store = registry.open(&url.parse()?, &Clock::system()).await?;
    let locks = Locks::builder_of(store).ttl(secs(10)).build();
    locks.semaphore("job", 2).acquire().await?.release().await?;
    locks.lock("job").acquire().await?.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn tls_refuses_wrong_ca_name_or_client_certificate() {
    let dir = tempfile::tempdir().unwrap();
    let at = |file: &str| dir.path().join(file).display().to_string();
    for ca in ["right", "wrong"] {
        create_ca(dir.path(), ca, "IP:127.0.0.1,DNS:server.dc1.consul", &["server", "client"]);
    }
    let port = free_port();
    let settings = format!(
        r#""tls": {{ "https": {{ "verify_incoming": true,
            "ca_file": "{}", "cert_file": "{}", "key_file": "{}" }} }},"#,
        at("right.pem"),
        at("right-server.pem"),
        at("right-server.key")
    );
    let _consul = Consul::start_with_tls(port, &settings);
    let url = |host: &str, ca: &str, who: &str| {
        let (ca, certificate, key) =
            (at(&format!("{ca}.pem")), at(&format!("{who}-client.pem")), at(&format!("{who}-client.key")));
        format!("consuls://{host}:{port}/app?ca={ca}&certificate={certificate}&key={key}")
    };
    open(&url("127.0.0.1", "right", "right")).await.unwrap();
    let wrong_ca = open(&url("127.0.0.1", "wrong", "right")).await.unwrap_err();
    assert_eq!(wrong_ca.kind(), ErrorKind::Denied, "{wrong_ca:?}");
    let wrong_name = open(&url("localhost", "right", "right")).await.unwrap_err();
    assert_eq!(wrong_name.kind(), ErrorKind::Denied, "{wrong_name:?}");
    assert!(open(&url("127.0.0.1", "right", "wrong")).await.is_err(), "a certificate from another CA was accepted");
    let none = format!("consuls://127.0.0.1:{port}/app?ca={}", at("right.pem"));
    assert!(open(&none).await.is_err(), "a client without a certificate was accepted");
    assert!(open(&format!("consul://127.0.0.1:{port}/app")).await.is_err(), "plain text was accepted");

    let (ca, certificate, key) = (at("right.pem"), at("right-client.pem"), at("right-client.key"));
    let files = [("CONSUL_CACERT", &*ca), ("CONSUL_CLIENT_CERT", &certificate), ("CONSUL_CLIENT_KEY", &key)];
    let with = |url: &str, more: &[(&str, &str)]| lock_with(url, &[&files, more].concat());
    assert_eq!(with(&format!("consuls://127.0.0.1:{port}/app"), &[]), "locked\n");
    assert_eq!(with(&format!("consul://127.0.0.1:{port}/app"), &[("CONSUL_HTTP_SSL", "true")]), "locked\n");
    let name = [("CONSUL_TLS_SERVER_NAME", "server.dc1.consul")];
    assert_eq!(with(&format!("consuls://localhost:{port}/app"), &name), "locked\n");
    assert!(with(&url("127.0.0.1", "wrong", "right"), &[]).starts_with("Denied"), "the URL's CA comes first");
    let output = with(&url("127.0.0.1", "right", "right"), &[("CONSUL_TLS_SERVER_NAME", "other.dc1.consul")]);
    assert!(output.starts_with("Denied") && output.contains("CONSUL_TLS_SERVER_NAME"), "{output}");

    // A variable's CA replaces the system's.
    let without_ca = format!("consuls://127.0.0.1:{port}/app?certificate={certificate}&key={key}");
    let system = ("SSL_CERT_FILE", &*ca);
    assert_eq!(lock_with(&without_ca, &[system]), "locked\n");
    let output = lock_with(&without_ca, &[system, ("CONSUL_CACERT", &at("wrong.pem"))]);
    assert!(output.starts_with("Denied") && output.contains("CONSUL_CACERT"), "{output}");
    let output = lock_with(&without_ca, &[system, ("CONSUL_CAPATH", "/missing")]);
    assert!(output.starts_with("InvalidConfig") && output.contains("CONSUL_CAPATH"), "{output}");

    std::fs::write(at("bom.pem"), format!("\u{feff}{}", std::fs::read_to_string(&ca).unwrap())).unwrap();
    open(&url("127.0.0.1", "bom", "right")).await.unwrap();
}

#[test]
fn token_comes_from_environment_unless_url_has_one() {
    let (consul, file) = (shared_acl_server(), tempfile::NamedTempFile::new().unwrap());
    let (token, place) = (consul.create_token(&privileges::documented()), consul.server(0).endpoint() + "/app/env");
    std::fs::write(&file, format!("{token} \n\n")).unwrap();
    let url = format!("consul://{place}");
    assert_eq!(lock_with(&url, &[("CONSUL_HTTP_TOKEN", &token)]), "locked\n");
    assert_eq!(lock_with(&url, &[("CONSUL_HTTP_TOKEN_FILE", file.path().to_str().unwrap())]), "locked\n");
    assert_eq!(lock_with(&format!("consul://{token}@{place}"), &[("CONSUL_HTTP_TOKEN", APP)]), "locked\n");
    let none = lock_with(&url, &[("CONSUL_HTTP_TOKEN", "")]);
    assert!(none.starts_with("Denied") && none.contains("no ACL token was given"), "{none}");
    let wrong = lock_with(&url, &[("CONSUL_HTTP_TOKEN", APP)]);
    assert!(wrong.contains("ACL not found") && wrong.contains("CONSUL_HTTP_TOKEN") && !wrong.contains(APP), "{wrong}");
}

#[test]
fn unusable_variable_fails_although_the_url_works_alone() {
    let url = format!("consul://{}/unusable", shared_server().server(0).endpoint());
    for (variable, value) in
        [("CONSUL_HTTP_SSL", "true"), ("CONSUL_HTTP_SSL", "yes"), ("CONSUL_HTTP_TOKEN_FILE", "/missing/token")]
    {
        let output = lock_with(&url, &[(variable, value)]);
        assert!(output.contains(variable) && !output.ends_with("locked\n"), "{output}");
    }
}

#[test]
fn certificate_variables_do_not_turn_tls_on() {
    let url = format!("consul://{}/plain", shared_server().server(0).endpoint());
    let files = ["CONSUL_CACERT", "CONSUL_CAPATH", "CONSUL_CLIENT_CERT", "CONSUL_CLIENT_KEY"];
    assert_eq!(lock_with(&url, &files.map(|variable| (variable, "/missing"))), "locked\n");
}

/// The ACL rules for the locks below `app/`.
const RULES: &str = r#"key_prefix \"app/\" { policy = \"write\" } session_prefix \"\" { policy = \"write\" }"#;

const ROOT: &str = "5ca1ab1e-0000-0000-0000-000000000001";
const APP: &str = "5ca1ab1e-0000-0000-0000-000000000002";

/// Starts a server with ACLs, on which [`APP`] may use the locks below `app/`.
fn start_with_tokens() -> Consul {
    let acl = format!(
        r#""acl": {{ "enabled": true, "default_policy": "deny", "tokens": {{ "initial_management": "{ROOT}", "agent": "{ROOT}" }} }},"#
    );
    let consul = Consul::start_with(1, &acl);
    call(&consul, "PUT", "/v1/acl/policy", &format!(r#"{{"Name":"app","Rules":"{RULES}"}}"#));
    add_token(&consul, APP);
    // The fixture cannot wait for this, because it does not know the management token.
    let checks = || call(&consul, "GET", "/v1/health/node/server0", "");
    until("the registration of the server's node", || checks().contains("serfHealth").then_some(()));
    consul
}

fn add_token(consul: &Consul, token: &str) -> String {
    call(consul, "PUT", "/v1/acl/token", &format!(r#"{{"SecretID":"{token}","Policies":[{{"Name":"app"}}]}}"#))
}

/// Makes a call with the management token, and returns the response body.
fn call(consul: &Consul, method: &str, path: &str, body: &str) -> String {
    // The leader creates the management token some time after its election.
    let call = || {
        let reply = consul.server(0).http(method, &format!("{path}?token={ROOT}"), body);
        reply.filter(|(status, _)| *status == 200).map(|(_, reply)| reply)
    };
    until("the management token", call)
}

#[tokio::test(flavor = "multi_thread")]
async fn token_is_limited_to_its_prefix_and_never_leaked() {
    let (consul, app) = (start_with_tokens(), APP);
    let endpoint = &consul.endpoints()[0];
    open(&format!("consul://{app}@{endpoint}/app")).await.unwrap();
    for url in [format!("consul://{app}@{endpoint}/other"), format!("consul://{endpoint}/app")] {
        let error = open(&url).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Denied, "{error:?}");
        assert!(!format!("{error} {error:?}").contains(app), "{error:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn held_locks_survive_token_rotation() {
    const NEXT: &str = "5ca1ab1e-0000-0000-0000-000000000003";
    let consul = start_with_tokens();
    let url = format!("consul://{}/app", consul.endpoints()[0]);
    let rotation = Rotation { url: &url, user: None, first: APP, second: NEXT, ttl: secs(60) };
    survive_rotation(&Registry::new().with(ConsulDriver), rotation, || {
        let added = call(&consul, "GET", "/v1/acl/tokens", "");
        let accessor = added.split("{\"").find(|token| token.contains(APP)).unwrap();
        let accessor = accessor.split("AccessorID\":\"").nth(1).unwrap().split('"').next().unwrap();
        add_token(&consul, NEXT);
        call(&consul, "DELETE", &format!("/v1/acl/token/{accessor}"), "");
        // An agent caches tokens for a while.
        let denied = || consul.server(0).http("GET", &format!("/v1/acl/token/self?token={APP}"), "");
        until("the rejection of the deleted token", || denied().filter(|(status, _)| *status == 403));
    })
    .await;
}
