//! Deprecated items that released programs may use.

use lock_core::HandOver;

use crate::backend::Backend;
use crate::store::CasStore;

impl<B: Backend> HandOver for CasStore<B> {}
