//! [`TxnReply`]: the reply to one transaction.

use etcd_client::{TxnOpResponse, TxnResponse};
use lock_core::Error;

use crate::call::{CallError, CallReply};

/// The reply to one transaction, which may have been sent inside another one.
#[derive(Debug)]
pub(crate) struct TxnReply {
    /// The revision of the outer transaction: the header of one inside is empty.
    pub(crate) revision: i64,
    pub(crate) response: TxnResponse,
    /// As for [`CallReply`].
    pub(crate) in_doubt: bool,
}

impl From<CallReply<TxnResponse>> for TxnReply {
    fn from(reply: CallReply<TxnResponse>) -> TxnReply {
        let revision = reply.value.header().map_or(0, |header| header.revision());
        TxnReply { revision, response: reply.value, in_doubt: reply.in_doubt }
    }
}

impl TxnReply {
    /// The replies to the transactions inside, in their order.
    pub(crate) fn nested(&self) -> impl Iterator<Item = Result<TxnReply, CallError>> {
        let (revision, in_doubt) = (self.revision, self.in_doubt);
        self.response.op_responses().into_iter().map(move |response| match response {
            TxnOpResponse::Txn(response) => Ok(TxnReply { revision, response, in_doubt }),
            _ => Err(unexpected()),
        })
    }

    /// The reply to the only transaction inside.
    pub(crate) fn into_nested(self) -> Result<TxnReply, CallError> {
        self.nested().next().unwrap_or_else(|| Err(unexpected()))
    }
}

fn unexpected() -> CallError {
    CallError::of(Error::unexpected_reply("an etcd transaction returned unexpected results"))
}
