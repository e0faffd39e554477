//! A put if the key is absent, and a delete; and the Lock RPC.

use etcd_client::{Client, Compare, CompareOp, LockOptions, PutOptions, Txn, TxnOp};

use super::bare::{Bare, Requests};
use super::version;
use crate::worker::{Lock, Result, serve};

/// TTL of the lease, which is never renewed.
const LEASE_SECONDS: i64 = 3600;

/// The requests of all locks of a client, on one lease.
#[derive(Clone)]
struct Transactions {
    client: Client,
    lease: i64,
}

async fn connect(address: &str) -> Result<(Client, i64)> {
    let client = Client::connect([address], None).await?;
    let lease = client.lease_client().grant(LEASE_SECONDS, None).await?.id();
    Ok((client, lease))
}

pub(super) async fn work_bare(address: &str) -> Result<()> {
    let (client, lease) = connect(address).await?;
    let requests = Transactions { client, lease };
    serve(version("etcd-client"), |name| Bare { requests: requests.clone(), name }).await
}

impl Requests for Transactions {
    type Held = ();

    async fn take(&self, name: &str) -> Result<Option<()>> {
        let absent = Compare::create_revision(name, CompareOp::Equal, 0);
        let put = TxnOp::put(name, "x", Some(PutOptions::new().with_lease(self.lease)));
        let answer = self.client.kv_client().txn(Txn::new().when([absent]).and_then([put])).await?;
        Ok(answer.succeeded().then_some(()))
    }

    async fn unlock(&self, name: &str, (): ()) -> Result<()> {
        self.client.kv_client().delete(name, None).await?;
        Ok(())
    }
}

/// A lock through the Lock RPC.
struct Rpc {
    client: Client,
    lease: i64,
    name: String,
}

pub(super) async fn work_rpc(address: &str) -> Result<()> {
    let (client, lease) = connect(address).await?;
    serve(version("etcd-client"), |name| Rpc { client: client.clone(), lease, name }).await
}

impl Lock for Rpc {
    type Held = Vec<u8>;

    async fn acquire(&self) -> Result<Vec<u8>> {
        let options = LockOptions::new().with_lease(self.lease);
        Ok(self.client.lock_client().lock(self.name.as_str(), Some(options)).await?.key().to_vec())
    }

    async fn release(&self, key: Vec<u8>) -> Result<()> {
        self.client.lock_client().unlock(key).await?;
        Ok(())
    }
}
