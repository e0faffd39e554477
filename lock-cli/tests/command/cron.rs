//! Debian's cron runs the shipped crontab on two imitated hosts.

#![cfg(feature = "redis")]

use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;
use std::time::Duration;

use lock_testkit::{Process, RedisServer, wait_at_most};

use crate::command::sandbox::Sandbox;

/// Gives cron a host name, a user `report`, a crontab and programs that only this namespace sees.
const HOST: &str = r#"
    set -e
    hostname "$1"
    mount -t tmpfs none /run
    mount -t tmpfs none /var/spool/cron
    mount --bind /dev/null /etc/crontab
    mount --bind cron.d /etc/cron.d
    mount --bind passwd /etc/passwd
    mount --bind shadow /etc/shadow
    mount --bind bin /usr/local/bin
    exec cron -f"#;

#[test]
#[ignore = "full tier"]
fn shipped_crontab_runs_the_job_once_on_two_hosts() {
    let (redis, sandbox) = (RedisServer::start(&[]), Sandbox::new());
    let write = |name: &str, text: &str, mode| {
        std::fs::create_dir_all(sandbox.path(name).parent().unwrap()).unwrap();
        std::fs::write(sandbox.path(name), text).unwrap();
        std::fs::set_permissions(sandbox.path(name), std::fs::Permissions::from_mode(mode)).unwrap();
    };
    let home = sandbox.path("").display().to_string();
    std::fs::set_permissions(&home, std::fs::Permissions::from_mode(0o777)).unwrap();
    let crontab = include_str!("../../../docs/deploy/nightly-report.cron");
    let config = crontab.lines().find_map(|line| line.strip_prefix("LEASEHOLD_CONFIG=")).unwrap();
    let crontab = crontab.replace("0 3 * * *", "* * * * *").replace(config, &format!("{home}locks.toml"));
    write("cron.d/nightly-report", &crontab, 0o600);
    write("locks.toml", &format!("[locks.reports]\nurl = \"{}\"\n", redis.url()), 0o644);
    let users = std::fs::read_to_string("/etc/passwd").unwrap();
    write("passwd", &format!("{users}report:x:64321:64321::{home}:/bin/sh\n"), 0o644);
    write("shadow", "report:*:20000:0:99999:7:::\n", 0o600);
    write("bin/build-report", "#!/bin/sh\necho $LEASEHOLD_SCHEDULED_TIME >> runs\n", 0o755);
    // Notes the minute, the exit code and whatever cron would mail.
    let wrapper = "#!/bin/sh\nminute=$(date +%FT%R)\noutput=$(/usr/local/bin/real \"$@\" 2>&1)\n\
        echo $minute $? $output >> starts\n";
    write("bin/leasehold", wrapper, 0o755);
    sandbox.copy_command("bin/real");

    let _hosts = ["first", "second"].map(|name| {
        let mut cron = Command::new("unshare");
        cron.args(["--mount", "--uts", "--pid", "--kill-child", "--mount-proc", "sh", "-c", HOST, "sh", name]);
        Process::start(cron.current_dir(&home).env_remove("TZ"))
    });
    let minute = wait_at_most(Duration::from_secs(200), "a start on both hosts in one minute", || {
        let starts = sandbox.read("starts");
        let minutes: Vec<_> = starts.lines().filter_map(|line| line.split(' ').next()).collect();
        minutes.windows(2).find(|pair| pair[0] == pair[1]).map(|pair| pair[0].to_owned()).ok_or(starts.clone())
    });
    let (starts, runs) = (sandbox.read("starts"), sandbox.read("runs"));
    assert!(starts.lines().all(|line| line.split(' ').skip(1).eq(["0"])), "{starts}");
    assert_eq!(runs.lines().filter(|time| time.starts_with(&minute)).count(), 1, "{runs}");
}
