//! [`Member`]: one store of a quorum, or how to open it.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;

use crate::contract::LockStore;
use crate::types::Result;

type Opened = Pin<Box<dyn Future<Output = Result<Arc<dyn LockStore>>> + Send>>;

/// A member of a [`Quorum`](crate::Quorum): either an open store, or a function that opens one. With a
/// function, the member may be down at first and join later.
#[derive(Clone)]
pub struct Member {
    name: Option<Arc<str>>,
    source: Source,
}

#[derive(Clone)]
enum Source {
    Store(Arc<dyn LockStore>),
    Open(Arc<dyn Fn() -> Opened + Send + Sync>),
}

impl Member {
    /// Creates a member that calls `open` until it succeeds. `name` appears in messages, so it must not
    /// contain a password.
    pub fn opened_by<F>(name: impl AsRef<str>, open: impl Fn() -> F + Send + Sync + 'static) -> Member
    where
        F: Future<Output = Result<Arc<dyn LockStore>>> + Send + 'static,
    {
        let open = move || Box::pin(open()) as Opened;
        Member { name: Some(name.as_ref().into()), source: Source::Open(Arc::new(open)) }
    }

    /// Returns a member that passes its store through `wrap` when it is opened.
    pub(super) fn wrapped(self, wrap: fn(Arc<dyn LockStore>) -> Arc<dyn LockStore>) -> Member {
        let name = self.name.clone();
        let open = move || {
            let member = self.clone();
            Box::pin(async move { member.open().await.map(wrap) }) as Opened
        };
        Member { name, source: Source::Open(Arc::new(open)) }
    }

    pub(super) fn store(&self) -> Option<Arc<dyn LockStore>> {
        match &self.source {
            Source::Store(store) => Some(store.clone()),
            Source::Open(_) => None,
        }
    }

    pub(super) async fn open(&self) -> Result<Arc<dyn LockStore>> {
        match &self.source {
            Source::Store(store) => Ok(store.clone()),
            Source::Open(open) => open().await,
        }
    }

    /// The display name of the member at this index.
    pub(super) fn label(&self, at: usize) -> String {
        match &self.name {
            Some(name) => format!("member {} ({name})", at + 1),
            None => format!("member {}", at + 1),
        }
    }
}

impl From<Arc<dyn LockStore>> for Member {
    fn from(store: Arc<dyn LockStore>) -> Member {
        Member { name: None, source: Source::Store(store) }
    }
}

impl fmt::Debug for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.source, &self.name) {
            (Source::Store(store), _) => store.fmt(f),
            (Source::Open(_), name) => f.debug_tuple("Member").field(name).finish(),
        }
    }
}
