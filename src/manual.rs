//! Compiles the Rust snippets of the README and the manual as doctests.
//!
//! `scripts/check-links.py` fails if a page with snippets is not named here. The snippets of
//! "../docs/guides/fencing.md" have no imports, so `tests/stores` compiles and runs them instead.

#[doc = include_str!("../README.md")]
mod readme {}

#[cfg(feature = "test-util")]
#[doc = include_str!("../docs/guides/comparing-backends.md")]
mod comparing_backends {}

#[doc = include_str!("../docs/guides/configuration.md")]
mod configuration {}

#[doc = include_str!("../docs/guides/errors.md")]
mod errors {}

#[doc = include_str!("../docs/guides/recipes.md")]
mod recipes {}

#[cfg(feature = "blocking")]
#[doc = include_str!("../docs/guides/runtimes.md")]
mod runtimes {}

#[doc = include_str!("../docs/guides/scheduled-jobs.md")]
mod scheduled_jobs {}

#[cfg(unix)]
#[doc = include_str!("../docs/guides/shutting-down.md")]
mod shutting_down {}

#[cfg(feature = "test-util")]
#[doc = include_str!("../docs/guides/testing.md")]
mod testing {}

#[doc = include_str!("../docs/internals/conformance.md")]
mod conformance {}

#[doc = include_str!("../docs/reference/metrics.md")]
mod metrics {}

#[cfg(feature = "consul")]
#[doc = include_str!("../docs/stores/consul.md")]
mod consul {}

#[cfg(feature = "etcd")]
#[doc = include_str!("../docs/stores/etcd.md")]
mod etcd {}

#[cfg(feature = "mysql")]
#[doc = include_str!("../docs/stores/mysql.md")]
mod mysql {}

#[cfg(feature = "postgres")]
#[doc = include_str!("../docs/stores/postgres.md")]
mod postgres {}

#[cfg(feature = "redis")]
#[doc = include_str!("../docs/stores/redis.md")]
mod redis {}

#[cfg(feature = "redis")]
#[doc = include_str!("../docs/stores/redlock.md")]
mod redlock {}

#[cfg(feature = "sqlite")]
#[doc = include_str!("../docs/stores/sqlite.md")]
mod sqlite {}

#[cfg(feature = "zk")]
#[doc = include_str!("../docs/stores/zk.md")]
mod zk {}
