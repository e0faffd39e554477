//! A no-op [`Meter`], used without the `metrics` feature.

use std::time::Duration;

use super::Verb;
use crate::types::{LossReason, Moment, Result};

#[derive(Clone)]
pub(crate) struct Meter;

#[derive(Clone, PartialEq)]
pub(crate) struct ClassMeter;

pub(crate) struct CallTimer;

pub(crate) struct Waiter;

pub(crate) struct LeaseMeter;

impl Meter {
    pub(crate) fn new(_: &str) -> Meter {
        Meter
    }

    pub(crate) fn class(&self, _: &'static str) -> ClassMeter {
        ClassMeter
    }

    pub(crate) fn call(&self, _: Verb) -> CallTimer {
        CallTimer
    }

    pub(super) fn count_retry(&self) {}

    pub(super) fn count_outage(&self) {}

    pub(super) fn count_break(&self) {}
}

impl ClassMeter {
    pub(crate) fn none() -> ClassMeter {
        ClassMeter
    }

    pub(crate) fn waiter(&self) -> Waiter {
        Waiter
    }
}

impl CallTimer {
    pub(crate) fn ended<T>(self, _: Option<&Result<T>>) {}
}

impl LeaseMeter {
    pub(crate) fn new(_: ClassMeter) -> LeaseMeter {
        LeaseMeter
    }

    pub(crate) fn call(&self, _: Verb) -> CallTimer {
        CallTimer
    }

    pub(super) fn begin(&self, _: Moment, _: Duration) {}

    pub(super) fn count_contention(&self) {}

    pub(super) fn end_released(&self, _: Moment, _: impl FnOnce() -> Duration) {}

    pub(super) fn end_lost(&self, _: LossReason) {}

    pub(super) fn end_limited(&self) {}
}

pub(super) fn count_fence_refusals(_: u64) {}
