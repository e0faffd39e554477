//! Compiles the Rust snippets of the manual as doctests.
//!
//! `scripts/check-links.py` fails if a page with snippets is not named here. The snippets of
//! "../docs/guides/fencing.md" have no imports, so `tests/stores` compiles and runs them instead. Those of
//! "../README.md" create files, so `tests/readme.rs` runs them in a temporary directory.

#[cfg(feature = "test-util")]
#[doc = include_str!("../docs/guides/comparing-backends.md")]
mod comparing_backends {}

#[doc = include_str!("../docs/guides/configuration.md")]
mod configuration {}

#[doc = include_str!("../docs/guides/errors.md")]
mod errors {}

#[cfg(all(feature = "postgres", feature = "sqlx-pool"))]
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
