//! Random bits for identities and jitter, from the operating system.

use std::cell::RefCell;

/// Returns 128 bits from the operating system's random source, for use as a unique ID.
///
/// # Panics
///
/// If the operating system has no random source.
pub fn bits128() -> u128 {
    #[cfg(feature = "test-util")]
    if let Some(bits) = REPLACEMENT.with_borrow_mut(|source| source.as_mut().map(|next| next())) {
        return bits;
    }
    POOL.with(|pool| u128::from_be_bytes(pool.borrow_mut().take()))
}

/// The digits of [`bits128`]: 32 hexadecimal digits, for ids that are written as text.
///
/// # Panics
///
/// As [`bits128`].
pub fn hex128() -> String {
    format!("{:032x}", bits128())
}

thread_local! {
    static POOL: RefCell<Pool> = const { RefCell::new(Pool { process: 0, bytes: [0; POOL_BYTES], left: 0 }) };
}

#[cfg(feature = "test-util")]
thread_local! {
    /// Replaces the operating system's source on this thread, so that a seeded test repeats exactly.
    pub(crate) static REPLACEMENT: RefCell<Option<Box<dyn FnMut() -> u128>>> = const { RefCell::new(None) };
}

const POOL_BYTES: usize = 512;

/// Random bytes, read many at a time: a call to the operating system costs as much as all else in
/// an acquisition that needs no network. No byte is used twice, not even after the process has
/// forked.
struct Pool {
    process: u32,
    bytes: [u8; POOL_BYTES],
    left: usize,
}

impl Pool {
    fn take(&mut self) -> [u8; 16] {
        let process = std::process::id();
        if self.left == 0 || self.process != process {
            getrandom::fill(&mut self.bytes).expect("the operating system's random source failed");
            (self.process, self.left) = (process, POOL_BYTES);
        }
        self.left -= 16;
        let mut taken = [0; 16];
        taken.copy_from_slice(&self.bytes[self.left..][..16]);
        taken
    }
}
