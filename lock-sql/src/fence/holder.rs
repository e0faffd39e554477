//! [`FenceHolder`]: what a fence accepts as the proof of a lease.

use lock_core::Sequencer;

/// A reference to a guard with a fencing token, or a [`Sequencer`].
///
/// Every type that converts into a `Sequencer` implements it. It exists for its compiler error, which names the remedy.
#[diagnostic::on_unimplemented(
    message = "`{Self}` has no fencing token",
    label = "expected `&guard` of a store that was connected with `for_correctness()`, or a `Sequencer`",
    note = "connect with `leasehold::connect(url).for_correctness()`, so that each guard has a token",
    note = "for the guard of `all`, enter the fence once with each of its `guards()`"
)]
pub trait FenceHolder: Into<Sequencer> {}

// Without the attribute, the compiler would report the missing conversion instead.
#[diagnostic::do_not_recommend]
impl<T: Into<Sequencer>> FenceHolder for T {}
