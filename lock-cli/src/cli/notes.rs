//! The texts below the options in `--help`. They are not wrapped, so each line must fit into 80 columns.

pub(super) const EXAMPLES: &str = "\
Examples:
  export LEASEHOLD_STORE=sqlite:$HOME/leasehold.db
  leasehold run nightly -- ./report.sh   run under the lock \"nightly\"
  leasehold status nightly               show who holds it
  leasehold run --help                   waiting, cron jobs and shared locks";

pub(super) const RUN_SUMMARY: &str = "\
Example: leasehold run --wait 5m nightly -- ./report.sh
`leasehold run --help` has all options, the variables and the exit codes.";

pub(super) const RUN_EXAMPLES: &str = "\
Examples:
  leasehold run --wait 5m nightly -- ./report.sh
  leasehold run --try --store redis://10.0.0.1 nightly -- ./report.sh
  leasehold run --schedule '0 3 * * *' --store redis://10.0.0.1 nightly -- /opt/report.sh";

pub(super) const COMPLETIONS_EXAMPLES: &str = "\
Examples:
  source <(leasehold completions bash)   complete in this shell
  leasehold generate DIRECTORY           write the man pages, and the scripts
                                         for bash, zsh and fish
To complete in every Bash, add the first line to ~/.bashrc.";

pub(super) const RUN_NOTES: &str = "\
The lock is released when the command succeeds. Unlike with flock(1), background
jobs do not keep it, so a script must wait for them. After a failure they are
stopped first, unless they run under setsid.

TIME is a number with a unit, such as 500ms, 30s, 5m, 1h30m or 2d.

Environment:
  LEASEHOLD_STORE, LEASEHOLD_CONFIG and LEASEHOLD_PROFILE select the store.
  The command gets LEASEHOLD_NAME, LEASEHOLD_HOLDER, LEASEHOLD_TOKEN,
  LEASEHOLD_REALM and LEASEHOLD_HELD, and LEASEHOLD_SEQUENCER if --correctness
  would accept the store. A job also gets LEASEHOLD_PERIOD,
  LEASEHOLD_SCHEDULED_TIME and LEASEHOLD_ATTEMPT. After an abandoned run,
  --on-abandoned warn sets LEASEHOLD_ABANDONED_BY.

Exit codes:
  the command's exit code, or 128 + n if it was killed by signal n
  65  --on-abandoned fail found that the previous holder did not finish
  69  the store is unreachable
  75  the lock was not acquired in time, the waiter was evicted, or
      --once-per found its period started
  76  the lease was lost or --at-most was reached, and the command was stopped
  78  the configuration is invalid, or the store lacks a required guarantee";

pub(super) const ELECT_NOTES: &str = "\
TIME is a number with a unit, such as 500ms, 30s, 5m, 1h30m or 2d.

If the lease is lost, the command is stopped and this process campaigns again.

Environment:
  LEASEHOLD_STORE, LEASEHOLD_CONFIG and LEASEHOLD_PROFILE select the store.
  The command gets LEASEHOLD_NAME, LEASEHOLD_HOLDER, LEASEHOLD_TOKEN,
  LEASEHOLD_REALM and LEASEHOLD_HELD, and LEASEHOLD_SEQUENCER if --correctness
  would accept the store.

Exit codes:
  the command's exit code, or 128 + n if it was killed by signal n
  69  the store is unreachable
  75  this process was not elected within --wait, or was evicted from the queue
  78  the configuration is invalid, or the store lacks a required guarantee";

#[cfg(feature = "serve")]
pub(super) const SERVE_PATHS: &str = "\
Paths:
  /                        the page
  /metrics                 Prometheus metrics, also during an outage
  /api/list?prefix=PREFIX  the output of `list --json`
  /api/jobs                the output of `jobs --json`
  /api/doctor              the output of `doctor --read-only --json`
  /leader/NAME             the leader's value, or 404

Probes:
  /healthz                   200 if the store can be read
  /leader/NAME?is=VALUE      200 if the leader has this value
  /leader/NAME?on=this-host  200 if the leader is on this host

Probes need no token. They answer 503 if their condition does not hold. So do
/api and /leader if the store cannot be read. Each request for /leader reads the
store, and all other paths answer from one scan.";
