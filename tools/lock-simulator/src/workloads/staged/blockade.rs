//! [`Blockade`]: leases that keep a call waiting.

use std::collections::VecDeque;

use lock_conformance::contention::Held;
use lock_core::Share;

use super::request::{NAME, Primitive};
use crate::app::{App, Patience};
use crate::tenure::Tenure;

pub(super) struct Blockade(VecDeque<(Held, Tenure)>);

impl Blockade {
    /// Takes all names or permits of the primitive, except for the first `free` ones.
    pub(super) async fn leaving(free: usize, app: &App, primitive: Primitive) -> Blockade {
        let mut leases = VecDeque::new();
        for position in free..primitive.capacity() {
            let (name, share) = match primitive {
                Primitive::Permit | Primitive::Permits { .. } => (NAME, primitive.share()),
                Primitive::Write => (NAME, Share::Read),
                _ => (primitive.names()[position], Share::Lock),
            };
            leases.push_back(app.acquire(name, share, Patience::Unlimited).await.expect("a free name was refused"));
        }
        Blockade(leases)
    }

    /// Leaves one less than the primitive needs, so that a call for several leases waits while it holds the others.
    pub(super) async fn of(app: &App, primitive: Primitive) -> Blockade {
        Blockade::leaving(primitive.leases() - 1, app, primitive).await
    }

    pub(super) async fn release_one(&mut self) {
        let (held, tenure) = self.0.pop_front().expect("the blockade has ended");
        tenure.release(held.release()).await;
    }

    pub(super) async fn release(mut self) {
        while !self.0.is_empty() {
            self.release_one().await;
        }
    }
}
