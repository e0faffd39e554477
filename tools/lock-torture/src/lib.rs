//! Fault-injection testing for lock stores, with an HTML report.
//!
//! Several processes take locks of every kind on a few names and increment counters that the locks protect.
//! Meanwhile, a seeded schedule pauses and kills them and disrupts servers and connections. The recorded
//! history is checked for violations, and the report shows who held each lock and when.
//!
//! ```no_run
//! use std::process::ExitCode;
//!
//! fn main() -> ExitCode {
//!     // The workers are processes of this program.
//!     if lock_torture::is_worker() {
//!         return lock_torture::run_worker();
//!     }
//!     let plan = lock_torture::Plan::default();
//!     let etcd = "etcd:3".parse::<lock_torture::ServedStore>().expect("a kind of store");
//!     let run = lock_torture::run(&plan, etcd.start(), || false).expect("a run");
//!     std::fs::write("torture.html", lock_torture::page(&run)).expect("a report");
//!     println!("{}", lock_torture::summary(&run));
//!     ExitCode::from(u8::from(run.verdict() != lock_torture::Verdict::Kept))
//! }
//! ```
//!
//! | file | content |
//! |---|---|
//! | `plan.rs` | the parameters of a run |
//! | `served_store.rs`, `deployment.rs`, `servers.rs` | stores that this program starts |
//! | `server_version.rs` | the version that a server reports, and its known bugs |
//! | `run.rs` | a whole run, and its outcome |
//! | `worker.rs`, `worker_process.rs` | the worker process, and the parent's handle to it |
//! | `resource.rs`, `resource_client.rs` | the counters that the locks protect |
//! | `fault.rs`, `nemesis/` | faults and fault injection |
//! | `journal.rs` | the recorded history, and its JSON lines file |
//! | `figures.rs`, `overlap.rs`, `verdict.rs` | analysis of the history |
//! | `report/` | the HTML report |

mod deployment;
mod fault;
mod figures;
mod journal;
mod nemesis;
mod overlap;
mod plan;
mod report;
mod resource;
mod resource_client;
mod run;
mod served_store;
mod server_version;
mod servers;
mod time;
mod verdict;
mod worker;
mod worker_process;

pub use self::deployment::Deployment;
pub use self::fault::{Fault, FaultKind, Target};
pub use self::figures::Figures;
pub use self::journal::{Journal, LeaseEntry, WriteEntry};
pub use self::overlap::Overlap;
pub use self::plan::Plan;
pub use self::report::{page, summary};
pub use self::run::{Run, run};
pub use self::served_store::ServedStore;
pub use self::verdict::Verdict;
pub use self::worker::{is_worker, run_worker};
