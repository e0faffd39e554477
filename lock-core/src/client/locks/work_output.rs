//! Refuses work whose output is a future, which would run only after the release.
//!
//! Rust has no negative bounds. So every type implements the trait once, and a future implements it a second time. The
//! compiler then cannot infer `M`, and prints the trait's name, which is the remedy. A caller's own type parameter has
//! only the first implementation, so generic code needs no bound.
//!
//! Users cannot name the markers, and so cannot follow the compiler's advice to choose one.

/// The output of work, which must not be a future. Write `async |_| work().await`, not `async |_| work()`.
pub trait AwaitTheWorkInsideTheClosure<M> {}

/// Selects the implementation for all types.
#[derive(Debug)]
pub enum AnyOutput {}

/// Selects the implementation for futures.
#[derive(Debug)]
pub enum MissingAwait {}

/// Selects the implementation for `Ok(future)`.
#[derive(Debug)]
pub enum MissingAwaitInsideOk {}

impl<T> AwaitTheWorkInsideTheClosure<AnyOutput> for T {}

impl<F: IntoFuture> AwaitTheWorkInsideTheClosure<MissingAwait> for F {}

impl<F: IntoFuture, E> AwaitTheWorkInsideTheClosure<MissingAwaitInsideOk> for Result<F, E> {}

/// Each of these forms refuses a future.
///
/// ```compile_fail,E0283
/// # async fn work() {}
/// # fn call(locks: lock_core::Locks, lock: lock_core::Lock) {
/// lock.run_or_skip(async |_| work());
/// # }
/// ```
///
/// ```compile_fail,E0283
/// # async fn work() {}
/// # fn call(locks: lock_core::Locks, lock: lock_core::Lock) {
/// lock.run_owned(async |_| work());
/// # }
/// ```
///
/// ```compile_fail,E0283
/// # async fn work() {}
/// # fn call(locks: lock_core::Locks, lock: lock_core::Lock) {
/// lock.run_to_completion(async |_| work());
/// # }
/// ```
///
/// ```compile_fail,E0283
/// # async fn work() {}
/// # fn call(locks: lock_core::Locks, lock: lock_core::Lock) {
/// lock.run(async |_| std::io::Result::Ok(work()));
/// # }
/// ```
///
/// ```compile_fail,E0283
/// # async fn work() {}
/// # fn call(locks: lock_core::Locks, lock: lock_core::Lock) {
/// lock.reentrant().run(async |_| work());
/// # }
/// ```
///
/// ```compile_fail,E0283
/// # async fn work() {}
/// # fn call(locks: lock_core::Locks, lock: lock_core::Lock) {
/// locks.semaphore("a", 2).run(async |_| work());
/// # }
/// ```
///
/// ```compile_fail,E0283
/// # async fn work() {}
/// # fn call(locks: lock_core::Locks, lock: lock_core::Lock) {
/// locks.election("a").lead("me", async |_| work());
/// # }
/// ```
///
/// ```compile_fail,E0283
/// # async fn work() {}
/// # fn call(locks: lock_core::Locks, lock: lock_core::Lock) {
/// lock.once_for("a").run_once(async |_| std::io::Result::Ok(work()));
/// # }
/// ```
#[cfg(doctest)]
struct Refusals;

/// So does the blocking `run`.
///
/// ```compile_fail,E0283
/// # async fn work() {}
/// # fn call(lock: lock_core::blocking::Lock) {
/// lock.run(|_| work());
/// # }
/// ```
#[cfg(all(doctest, feature = "blocking"))]
struct BlockingRefusal;
