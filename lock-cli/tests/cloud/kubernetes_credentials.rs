//! Credential plugins, token files and `KUBECONFIG`, on kube-apiserver.

use std::fs;
use std::time::Duration;

use lock_testkit::{Server as _, until};

use crate::host::{CLUSTER, Host, ROLE};

const PLUGIN: &str =
    "exec: { apiVersion: client.authentication.k8s.io/v1, command: sh, args: [PLUGIN, --key, s3cret] }";

/// A host with a service account in this namespace, and the account's token.
fn host(namespace: &str) -> (Host, String) {
    let (_, token) = CLUSTER.deploy(namespace, ROLE);
    (Host::new(&format!("kubernetes://{namespace}?server=https://127.0.0.1:{}", CLUSTER.ports()[0])), token)
}

fn write_kubeconfig(host: &Host, user: &str) -> String {
    let cluster = format!(
        "server: 'https://127.0.0.1:{}', certificate-authority: {}",
        CLUSTER.ports()[0],
        CLUSTER.ca().display()
    );
    let text = format!(
        "current-context: a\nclusters: [{{ name: a, cluster: {{ {cluster} }} }}]\n\
         users: [{{ name: a, user: {{ {user} }} }}]\ncontexts: [{{ name: a, context: {{ cluster: a, user: a }} }}]\n"
    );
    host.write(".kube/config", &text)
}

/// The script sets `status` to the fields of its credentials. `expiry N` prints the field for N seconds from now.
fn write_plugin(host: &Host, script: &str) {
    let start = r#"set -e; cd; echo >>runs
        expiry() { date -u -d "+$1 seconds" '+"expirationTimestamp": "%FT%TZ"'; }"#;
    let path = host.write("plugin", &format!("{start}\n{script}\nprintf '{{\"status\": {{%s}}}}' \"$status\""));
    write_kubeconfig(host, &PLUGIN.replace("PLUGIN", &path));
}

#[test]
fn kubernetes_plugin_runs_once() {
    let (host, token) = host("once");
    write_plugin(&host, &format!(r#"status='"token": "{token}", '$(expiry 840)"#));
    host.lock(&[]).unwrap();
    assert_eq!(host.helper_runs(), 1);
}

#[test]
fn kubernetes_plugin_has_a_separate_timeout() {
    let host =
        Host::new(&format!("kubernetes://slow?server=https://127.0.0.1:{}&login_timeout=1s", CLUSTER.ports()[0]));
    write_plugin(&host, "exec sleep 600");
    host.assert_refused(&[], "the credential plugin \"sh\" did not finish within 1s");
}

/// Each certificate is valid for 20 s, and the lock is held for longer.
fn outlives_its_certificate(namespace: &str, expiry: &str) {
    let ((host, _), authority) = (host(namespace), CLUSTER.client_authority());
    let (ca, ca_key) = (authority.file("ca.pem"), authority.file("ca.key"));
    let script = format!(
        r#"faketime -f -$((86400 - 20)) openssl req -x509 -days 1 -CA {ca} -CAkey {ca_key} -nodes -keyout key -out cert \
            -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -subj /CN=system:serviceaccount:{namespace}:leasehold
        pem() {{ awk '{{ printf "%s\\n", $0 }}' "$1"; }}
        status='"clientCertificateData": "'$(pem cert)'", "clientKeyData": "'$(pem key)'"'{expiry}"#
    );
    write_plugin(&host, &script);
    let errors = host.hold(|| std::thread::sleep(Duration::from_secs(22)));
    assert!(host.helper_runs() > 1, "{errors}");
    assert_eq!(host.lock(&[]), Ok(()), "{errors}");
}

#[test]
fn kubernetes_certificate_is_renewed_before_it_expires() {
    outlives_its_certificate("announced", ",$(expiry 20)");
}

#[test]
fn kubernetes_credentials_are_renewed_after_rejection() {
    outlives_its_certificate("unannounced", "");
}

#[test]
fn kubernetes_plugin_that_fails_later_shows_no_secret() {
    let (host, token) = host("failing");
    let fail_later = "[ ! -e used ] || { echo s3cret; echo s3cret >&2; exit 3; }; touch used";
    write_plugin(&host, &format!("{fail_later}\nstatus='\"token\": \"{token}\", '$(expiry 10)"));
    let errors = host.hold(|| std::thread::sleep(Duration::from_secs(11)));
    assert!(errors.contains("the credential plugin \"sh\" failed") && !errors.contains("s3cret"), "{errors}");
}

#[test]
fn kubernetes_accepts_the_files_that_kubectl_accepts() {
    let (host, token) = host("files");
    let token_file = host.write("token", &format!("{token}\n"));
    let (kubeconfig, missing) = (write_kubeconfig(&host, &format!("tokenFile: {token_file}")), host.path("missing"));
    host.lock(&[]).unwrap();
    host.lock(&[("KUBECONFIG", &format!("{missing}:{kubeconfig}"))]).unwrap();
    host.assert_refused(&[("KUBECONFIG", &missing)], &missing);
    fs::remove_file(&token_file).unwrap();
    host.assert_refused(&[], "cannot use the token file");
}

#[test]
fn kubernetes_status_is_read_only_and_empty_realm_is_filled() {
    let (host, token) = host("unused");
    write_kubeconfig(&host, &format!("token: {token}"));
    let status = host.leasehold(&[], &["status", "job"]).output().unwrap();
    assert!(String::from_utf8_lossy(&status.stdout).contains("free"), "{status:?}");
    let leases = "/apis/coordination.k8s.io/v1/namespaces/unused/leases";
    let (status, reply) = until("a response", || CLUSTER.request("POST", leases, "metadata: { name: lh-realm }"));
    assert_eq!(status, 201, "{reply}");
    host.lock(&[]).unwrap();
}

#[test]
fn kubernetes_keeps_its_token_while_the_next_is_rejected() {
    let (host, token) = host("early");
    let choose = format!("if [ -e rotated ]; then token=s3cret; else token={token}; fi");
    write_plugin(&host, &format!(r#"{choose}; status='"token": "'$token'", '$(expiry 4)"#));
    host.assert_release_survives_early_rotation();
}

#[test]
fn kubernetes_secret_in_place_of_a_path_is_not_printed() {
    let (host, _) = host("misplaced");
    let ca = CLUSTER.ca();
    write_kubeconfig(&host, &format!("client-certificate: {}, client-key: s3cret", ca.display()));
    host.assert_refused(&[], "cannot use the kubeconfig's client-key");
    write_kubeconfig(&host, "client-certificate: s3cret, client-key: s3cret");
    host.assert_refused(&[], "cannot use the kubeconfig's client-certificate");
    write_kubeconfig(&host, "tokenFile: s3cret");
    host.assert_refused(&[], "cannot use the token file");
    let contents = "s3cret".repeat(100);
    for variable in [contents.clone(), format!("users:\n- user:\n    token: {contents}")] {
        host.assert_refused(&[("KUBECONFIG", &variable)], "cannot load the kubeconfig");
    }
}

#[test]
fn kubernetes_token_works_beside_an_incomplete_certificate() {
    let (host, token) = host("incomplete");
    let only_certificate = format!("client-certificate: {}", CLUSTER.ca().display());
    for rest in
        ["client-certificate: '', client-key: ''", "client-certificate: gone, client-key: gone", &only_certificate]
    {
        write_kubeconfig(&host, &format!("token: {token}, {rest}"));
        assert_eq!(host.lock(&[]), Ok(()), "{rest}");
    }
}

#[test]
fn kubernetes_config_may_have_long_comments_and_relative_paths() {
    let (host, token) = host("comments");
    host.write(".kube/token", &token);
    host.write(".kube/ca.pem", &fs::read_to_string(CLUSTER.ca()).unwrap());
    let path = write_kubeconfig(&host, "tokenFile: token");
    let comments = format!("users:\n{}  ", "# - name: former\n".repeat(200));
    let text = fs::read_to_string(&path).unwrap();
    let text = text.replace("users: ", &comments).replace(CLUSTER.ca().to_str().unwrap(), "ca.pem");
    fs::write(&path, &text).unwrap();
    assert_eq!(host.lock(&[]), Ok(()));

    let mut utf16: Vec<u8> = format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    fs::write(&path, &utf16).unwrap();
    assert_eq!(host.lock(&[]), Ok(()));
    utf16.pop();
    fs::write(&path, &utf16).unwrap();
    host.assert_refused(&[], "save it as UTF-8");
}
