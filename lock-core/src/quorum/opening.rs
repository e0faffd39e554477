//! Opens a [`Quorum`] for a URL or a profile.
//!
//! The futures are boxed, so that they are compiled here and not again in each program that connects.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;

use super::Quorum;
use super::listed_member::ListedMember;
use super::member::Member;
use crate::contract::LockStore;
use crate::types::Result;

/// The values of [`Quorum::PARAMETERS`] in a URL.
pub(crate) struct Parameters {
    pub(crate) longest_ttl: Option<Duration>,
    pub(crate) member_timeout: Option<Duration>,
}

/// [`open_hosts`] or [`open_listed`]. The registry calls them through this pointer, so a program links the quorum
/// only if it has a [`QuorumDriver`](crate::QuorumDriver) or reads profiles.
pub(crate) type OpenQuorum = fn(Vec<Member>, Parameters) -> Opening;

type Opening = BoxFuture<'static, Result<Arc<dyn LockStore>>>;

/// Opens the quorum of the hosts in a URL.
pub(crate) fn open_hosts(members: Vec<Member>, parameters: Parameters) -> Opening {
    Box::pin(async move {
        let mut quorum = Quorum::open(members).await?;
        if let Some(ttl) = parameters.longest_ttl {
            quorum = quorum.longest_ttl(ttl);
        }
        if let Some(limit) = parameters.member_timeout {
            quorum = quorum.member_timeout(limit);
        }
        Ok(Arc::new(quorum) as Arc<dyn LockStore>)
    })
}

/// Opens the quorum of the members that a profile lists.
pub(crate) fn open_listed(members: Vec<Member>, parameters: Parameters) -> Opening {
    let members = members.into_iter().map(|member| member.wrapped(ListedMember::wrap)).collect();
    open_hosts(members, parameters)
}
