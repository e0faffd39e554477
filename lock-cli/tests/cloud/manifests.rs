//! The manifests in `docs/deploy`, on kube-apiserver. It has no nodes, so a mount namespace stands in for the pod.

use std::env;
use std::path::Path;
use std::process::Command;

use lock_testkit::{Kubernetes, Process, Server as _, until};
use serde_json::{Value, json};

use crate::host::{CLUSTER, ROLE};

fn create(path: &str, body: &str) -> Value {
    let (status, reply) = CLUSTER.request("POST", &format!("{path}?fieldValidation=Strict"), body).unwrap();
    assert_eq!(status, 201, "{path}: {reply}");
    serde_json::from_str(&reply).unwrap()
}

/// Creates the Role and the manifest's objects, and returns the first of those.
fn apply(namespace: &str, manifest: &str) -> Value {
    CLUSTER.deploy(namespace, ROLE);
    let objects = manifest.split("\n---\n").map(|document| {
        let field = |name| document.lines().find_map(|line| line.strip_prefix(name)).unwrap();
        let (version, kind) = (field("apiVersion: "), field("kind: ").to_lowercase());
        let root = if version == "v1" { "api" } else { "apis" };
        create(&format!("/{root}/{version}/namespaces/{namespace}/{kind}s"), document)
    });
    objects.collect::<Vec<_>>().remove(0)
}

/// Creates a pod from the template, and runs its command as its service account until it holds this Lease.
fn run_pod(namespace: &str, template: &Value, lease: &str) {
    let root = format!("/api/v1/namespaces/{namespace}");
    let pod = json!({ "metadata": { "name": "pod" }, "spec": template["spec"] });
    let spec = &create(&format!("{root}/pods"), &pod.to_string())["spec"];
    let (account, container) = (spec["serviceAccountName"].as_str().unwrap(), &spec["containers"][0]);
    let token = create(&format!("{root}/serviceaccounts/{account}/token"), "spec: {}");

    let script = r#"set -e; mount -t tmpfs tmpfs /var/run; at=/var/run/secrets/kubernetes.io/serviceaccount; mkdir -p $at
        cp "$0" $at/ca.crt; printf %s "$1" >$at/token; printf %s "$2" >$at/namespace; shift 2; exec "$@""#;
    let mut command = Command::new("unshare");
    command.env_clear().env("PATH", env::var_os("PATH").unwrap()).env("HOME", "/var/run");
    command.env("KUBERNETES_SERVICE_HOST", "127.0.0.1").env("KUBERNETES_SERVICE_PORT", CLUSTER.ports()[0].to_string());
    let store = container["env"].as_array().unwrap().iter().find(|entry| entry["name"] == "LEASEHOLD_STORE").unwrap();
    // A secret's value is up to the user.
    let store = store["value"].as_str().map_or_else(|| format!("kubernetes://{namespace}"), str::to_owned);
    command.env("LEASEHOLD_STORE", format!("{store}?response_timeout=30s"));
    command.args(["--map-root-user", "--mount", "sh", "-c", script]).arg(CLUSTER.ca());
    command.args([token["status"]["token"].as_str().unwrap(), namespace, env!("CARGO_BIN_EXE_leasehold")]);
    let words: Vec<_> = container["command"].as_array().unwrap().iter().map(|word| word.as_str().unwrap()).collect();
    assert!(Path::new(words[0]).ends_with("leasehold"));
    command.args(&words[1..words.len() - 1]).args(["sleep", "600"]);

    let mut pod = Process::start(&mut command);
    until("the pod's Lease", || {
        assert_eq!(pod.try_wait(), None);
        let (_, lease) = CLUSTER.request("GET", &Kubernetes::lease_path(namespace, lease), "")?;
        serde_json::from_str::<Value>(&lease).ok()?["spec"]["holderIdentity"]
            .as_str()?
            .starts_with("leasehold-")
            .then_some(())
    });
    pod.terminate();
    pod.wait();
}

#[test]
fn leader_manifest_elects_a_pod_on_kubernetes() {
    let deployment = apply("leader", include_str!("../../../docs/deploy/leader.yaml"));
    run_pod("leader", &deployment["spec"]["template"], "scheduler");
}

#[test]
fn cronjob_manifest_runs_its_job_on_kubernetes() {
    let cronjob = apply("cronjob", include_str!("../../../docs/deploy/cronjob.yaml"));
    run_pod("cronjob", &cronjob["spec"]["jobTemplate"]["spec"]["template"], "nightly-report");
}

#[test]
fn serve_manifests_are_accepted_by_kubernetes() {
    for (namespace, manifest, container, path) in [
        ("serve", include_str!("../../../docs/deploy/serve.yaml"), 0, "/healthz"),
        ("probe", include_str!("../../../docs/deploy/leader-probe.yaml"), 1, "/leader/scheduler?on=this-host"),
    ] {
        let deployment = apply(namespace, manifest);
        let container = &deployment["spec"]["template"]["spec"]["containers"][container];
        assert_eq!(container["readinessProbe"]["httpGet"]["path"], path);
    }
}
