//! What happens to every deployment.

use std::thread::sleep;
use std::time::Duration;

use lock_testkit::{Process, wait_until};

use crate::deployment::{Deployment, SecretFile};
use crate::host::{self, Host};
use crate::workers::{LeaderAndJob, Waiter, Workers, start_holder};

const LONGER_THAN_TTL: Duration = Duration::from_secs(13);
/// Long enough for several logins, and far shorter than the time for which a refusal is retried.
const HALF_WRITTEN_TIME: Duration = Duration::from_secs(2);
const EXIT_CONFIG: i32 = 78;

/// Runs the scenario with `elect`, `run --repeat` and `serve`.
pub(crate) fn with_leader_and_job(deployment: impl Deployment) {
    run(deployment, LeaderAndJob::start);
}

/// Runs the scenario with a waiting `run` and `serve`.
pub(crate) fn with_waiter(deployment: impl Deployment) {
    run(deployment, |host| Waiter::start(host, 0));
}

fn run<W: Workers>(mut deployment: impl Deployment, start_workers: impl FnOnce(&Host) -> W) {
    let first = deployment.rotate(1);
    let host = Host::new(deployment.settings());
    install(&host, &first);
    let init = host.leasehold(&["init"]).output().unwrap();
    assert!(init.status.success(), "{init:?}");
    let serve = Serve::start(&host);
    let mut workers = start_workers(&host);
    workers.wait_for_progress(&host);
    serve.wait_for("200", "");

    // The files are first missing, then half written, and then complete.
    for file in &first {
        host.remove(&file.name);
    }
    let second = deployment.rotate(2);
    serve.wait_for("503", "");
    for file in &second {
        host.write(&file.name, &file.contents[..file.contents.len() / 2]);
    }
    sleep(HALF_WRITTEN_TIME);
    workers.assert_running(&host);
    install(&host, &second);
    workers.wait_for_progress(&host);
    serve.wait_for("200", "");

    // Withholding the next credential revokes access.
    let third = deployment.rotate(3);
    assert_refusal_ends(&host, &mut workers);
    serve.wait_for("503", host.settings.refusal);
    assert!(host.read("serve.log").contains(host.settings.refusal), "{}", host.logs());
    install(&host, &third);
    serve.wait_for("200", "");
    drop(serve);

    assert_holder_needs_no_new_connection(&host, &mut deployment);

    let logs = host.logs();
    for file in first.iter().chain(&second).chain(&third) {
        assert!(!logs.contains(&file.secret), "the secret in {} is shown: {logs}", file.name);
    }
}

fn install(host: &Host, files: &[SecretFile]) {
    for file in files {
        host.write(&file.name, &file.contents);
    }
}

fn assert_refusal_ends(host: &Host, workers: &mut impl Workers) {
    for (log, process) in workers.processes() {
        let status = wait_until(&format!("an exit in {log}"), || process.try_wait().ok_or_else(|| host.read(&log)));
        let text = host.read(&log);
        let has_reason = text.lines().last().is_some_and(|line| line.contains(host.settings.refusal));
        assert!(status.code() == Some(EXIT_CONFIG) && has_reason, "{log}, {status}:\n{text}");
    }
}

fn assert_holder_needs_no_new_connection(host: &Host, deployment: &mut impl Deployment) {
    let mut holder = start_holder(host, "last");
    deployment.refuse_new_connections();
    sleep(LONGER_THAN_TTL);
    host.write("last.go", "");
    let status = holder.wait();
    assert!(status.success(), "{status}: {}", host.read("last.log"));
}

struct Serve {
    port: u16,
    _process: Process,
}

impl Serve {
    fn start(host: &Host) -> Serve {
        let process = host.start("serve.log", &["serve", "--listen", "127.0.0.1:0", "--interval", "500ms"]);
        Serve { port: host.port_in("serve.log"), _process: process }
    }

    #[track_caller]
    fn wait_for(&self, status: &str, text: &str) {
        wait_until(&format!("a response {status} with {text:?}"), || {
            let response = host::get(self.port, "/api/list", "");
            if response.starts_with(&format!("HTTP/1.1 {status}")) && response.contains(text) {
                return Ok(());
            }
            // The response changes only with the next scan.
            sleep(Duration::from_millis(200));
            Err(response)
        });
    }
}
