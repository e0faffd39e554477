//! The examples and snippets of the last release's user docs, which must keep compiling. `command-lines.txt` has its
//! command lines.
//!
//! These files are frozen. If one stops compiling, the library has broken a user's program. Edit it only together with
//! the step in `CHANGELOG.md` that tells users to make the same edit.
//!
//! Nothing here is called, so the compiler checks it without generating code.

#![allow(unused, unreachable_pub, clippy::all, reason = "frozen programs cannot follow new lints")]

// The wrapper there asks clippy to fail when a trait has gained a method, as `LockStore` has.
#[cfg(not(clippy))]
#[rustfmt::skip]
mod examples;
#[rustfmt::skip]
mod snippets;
