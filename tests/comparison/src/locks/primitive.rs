//! One way to call every primitive.

use std::time::Duration;

use leasehold::{Locks, Result};

use super::scenario::Primitive;

pub(super) const NAMES: [&str; 2] = ["a", "b"];

#[derive(Clone, Copy)]
pub(super) enum Method {
    Acquire,
    Try,
    Run,
}

#[derive(Clone, Copy)]
pub(super) struct Request {
    pub(super) primitive: Primitive,
    /// Selects the larger share where there are two: the write lock, or more permits.
    pub(super) is_large: bool,
    pub(super) method: Method,
    pub(super) ttl: Option<Duration>,
    pub(super) wait: Option<Duration>,
}

impl Primitive {
    /// The units that callers may hold at once.
    pub(super) fn capacity(self) -> u32 {
        match self {
            Primitive::Lock | Primitive::AllOf | Primitive::Leader => 1,
            Primitive::Permits | Primitive::AnyOf => 2,
            Primitive::ManyPermits => 4,
            Primitive::EightPermits | Primitive::OnlyMany => 8,
            Primitive::HundredPermits => 100,
            // More than there are readers.
            Primitive::ReadWrite => 1000,
        }
    }

    /// The units that one caller holds.
    pub(super) fn units(self, is_large: bool) -> u32 {
        match self {
            Primitive::ReadWrite if is_large => self.capacity(),
            Primitive::ManyPermits if is_large => 2,
            Primitive::OnlyMany => 2,
            Primitive::HundredPermits if is_large => 8,
            Primitive::HundredPermits => 3,
            _ => 1,
        }
    }
}

impl Request {
    /// A suffix for the caller's group, so that one role's gain cannot hide the other's loss.
    pub(super) fn role(&self) -> &'static str {
        match self.primitive {
            Primitive::ReadWrite if self.is_large => "Writer",
            Primitive::ReadWrite => "Reader",
            Primitive::ManyPermits if self.is_large => "Many",
            _ => "",
        }
    }

    /// Acquires, works and releases. Returns false if a try was refused.
    pub(super) async fn send<W: Future<Output = ()>>(self, locks: &Locks, work: impl Fn() -> W) -> Result<bool> {
        // The primitives and their guards have similar methods, but no common trait.
        macro_rules! call {
            ($builder:expr, $acquire:ident, $try_acquire:ident, $run:ident $(, $argument:expr)?) => {{
                let mut builder = $builder;
                if let Some(ttl) = self.ttl {
                    builder = builder.ttl(ttl);
                }
                if let Some(limit) = self.wait {
                    builder = builder.wait(limit);
                }
                let guard = match self.method {
                    Method::Acquire => Some(builder.$acquire($($argument)?).await?),
                    Method::Try => builder.$try_acquire($($argument)?).await?,
                    Method::Run => return builder.$run($($argument,)? async |_| work().await).await.map(|()| true),
                };
                let Some(guard) = guard else { return Ok(false) };
                guard.while_held(work()).await?;
                guard.release().await?;
                Ok(true)
            }};
        }

        let name = NAMES[0];
        let permits = self.primitive.capacity();
        match self.primitive {
            Primitive::Lock => call!(locks.lock(name), acquire, try_acquire, run),
            Primitive::ReadWrite if self.is_large => call!(locks.rw_lock(name), write, try_write, run_write),
            Primitive::ReadWrite => call!(locks.rw_lock(name), read, try_read, run_read),
            Primitive::Permits | Primitive::EightPermits => {
                call!(locks.semaphore(name, permits), acquire, try_acquire, run)
            }
            Primitive::ManyPermits | Primitive::OnlyMany | Primitive::HundredPermits => {
                let count = self.primitive.units(self.is_large);
                call!(locks.semaphore(name, permits), acquire_many, try_acquire_many, run_many, count)
            }
            Primitive::AllOf => call!(locks.all(NAMES), acquire, try_acquire, run),
            Primitive::AnyOf => call!(locks.any_of(NAMES), acquire, try_acquire, run),
            Primitive::Leader => call!(locks.election(name), campaign, try_campaign, lead_with, "address"),
        }
    }
}
