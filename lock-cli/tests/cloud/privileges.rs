//! The Roles and the policy in `docs/deploy`, and the bucket settings that `doctor` reports. The tests of logins cover
//! the read-only users.

use std::process::Command;

use lock_testkit::Minio;
use serde_json::Value;

use crate::host::{CLUSTER, Host, MINIO, ROLE};

const NAMED_ROLE: &str = include_str!("../../../docs/deploy/kubernetes-named-role.yaml");
const POLICY: &str = include_str!("../../../docs/deploy/s3-policy.json");

fn assert_run_and_status_work(host: &Host) {
    let script = r#"
        set -e
        holder=$("$0" acquire --ttl 10m nightly-report)
        "$0" run --wait 2m --info second nightly-report -- true &
        until "$0" status --json nightly-report | grep -q second; do kill -0 $!; sleep 0.2; done
        "$0" release nightly-report --holder "$holder"
        wait $!
    "#;
    let leasehold = host.leasehold(&[], &[]);
    let mut shell = Command::new("sh");
    shell.env_clear().envs(leasehold.get_envs().filter_map(|(name, value)| Some((name, value?))));
    let output = shell.args(["-c", script]).arg(leasehold.get_program()).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

/// The codes of the warnings and errors of `doctor`.
fn problems(host: &Host) -> Vec<String> {
    let output = host.leasehold(&[], &["doctor", "--json", "--ttl", "10m"]).output().unwrap();
    assert!(matches!(output.status.code(), Some(0 | 1)), "{output:?}");
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    let problems = report["findings"].as_array().unwrap().iter().filter(|finding| finding["severity"] != "info");
    problems.map(|finding| finding["code"].as_str().unwrap().to_owned()).collect()
}

#[test]
fn role_allows_run_status_and_doctor_on_kubernetes() {
    let host = Host::new(&CLUSTER.deploy("whole-role", ROLE).0);
    assert_run_and_status_work(&host);
    assert_eq!(problems(&host), [""; 0]);
}

#[test]
fn named_role_allows_run_status_and_doctor_on_kubernetes() {
    let host = Host::new(&CLUSTER.deploy("named-role", NAMED_ROLE).0);
    assert_run_and_status_work(&host);
    assert_eq!(problems(&host), ["privileges"]);
    let listing = host.leasehold(&[], &["list"]).output().unwrap();
    assert!(String::from_utf8_lossy(&listing.stderr).contains("allow list on"), "{listing:?}");
}

#[test]
fn policy_allows_run_status_and_doctor_on_s3() {
    let host = Host::new(&format!("{}&durable=true", MINIO.url_with_policy("app/policy", POLICY)));
    assert_run_and_status_work(&host);
    assert_eq!(problems(&host), [""; 0]);
}

#[test]
fn doctor_warns_of_versioning_and_expiry_on_s3() {
    let server = Minio::start();
    let host = Host::new(&format!("{}&durable=true", server.url_with_policy("app", POLICY)));
    host.lock(&[]).unwrap();
    let versioning = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
    assert_eq!(server.request("PUT", "/locks?versioning=", versioning).unwrap().0, 200);
    assert_eq!(problems(&host), ["versioning"]);

    let rule = "<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter/>\
                <Expiration><Days>7</Days></Expiration></Rule></LifecycleConfiguration>";
    let mut curl = Command::new("curl");
    curl.args(["--disable", "--fail-with-body", "--noproxy", "*", "--request", "PUT", "--data-raw", rule]);
    curl.args(["--aws-sigv4", "aws:amz:us-east-1:s3", "--user", Minio::LOGIN]);
    // This call requires a checksum of its body.
    curl.args(["--header", "content-md5: /1SpKigqsHn4dVVOqv1t7w=="]);
    curl.args(["--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]);
    let output = curl.arg(format!("{}/locks?lifecycle=", server.endpoint())).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    assert_eq!(problems(&host), ["lifecycle", "versioning"]);
}
