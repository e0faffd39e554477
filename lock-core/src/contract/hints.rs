//! [`StoreHints`]: what the core needs to know about how a store behaves.

/// Tells the core how a store behaves, where its [`Guarantees`](crate::Guarantees) do not.
///
/// The default suits most stores. Start from it, or from the hints of the store that you wrap, and change single fields.
/// Your store then keeps working when a field is added.
///
/// ```
/// # mod leasehold { pub use lock_core as store; }
/// use leasehold::store::StoreHints;
///
/// let mut hints = StoreHints::default();
/// hints.bounds_scans = true;
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct StoreHints {
    /// The store can contain semaphores even if it does not offer [`Permits`](crate::Offer::Permits).
    ///
    /// Set this if the offer depends on the user's privileges, so that a user who cannot take permits still sees those
    /// of others.
    pub has_permits: bool,

    /// Simultaneous requests for the permits of one semaphore can make each other start again. Calls for several
    /// permits then take turns more strictly.
    pub races_for_permits: bool,

    /// A release can return while it is still on its way to a server, where it could end the next lease of the same
    /// holder. The core then refuses [`as_holder`](crate::Lock::as_holder).
    pub refuses_reused_holders: bool,

    /// [`list`](crate::LockStore::list), [`list_runs`](crate::RunStore::list_runs) and
    /// [`new_realm`](crate::LockStore::new_realm) apply a timeout to each of their requests. The core then does not
    /// limit the whole call, which may have to scan much unrelated data.
    pub bounds_scans: bool,

    /// [`diagnose`](crate::LockStore::diagnose) applies a timeout to each of its requests, and ends soon if no server
    /// responds. The core then does not limit the whole call, which may take many round trips.
    pub bounds_diagnosis: bool,

    /// What to check after a call has timed out. The core reads the hints at that moment, and adds this to its error.
    pub timeout_hint: Option<String>,
}
