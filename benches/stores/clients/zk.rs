//! A create and a delete; and the client's own `lock()`.

use std::time::Duration;

use zookeeper_client::{Acls, Client, CreateMode, Error, LockOptions, LockPrefix};

use super::bare::{Bare, Requests};
use super::version;
use crate::worker::{Lock, Result, serve};

pub(super) async fn work_bare(address: &str, ttl: Duration) -> Result<()> {
    let client = connect(address, ttl).await?;
    serve(version("zookeeper-client"), |name| Bare { requests: client.clone(), name: format!("/{name}") }).await
}

async fn connect(address: &str, ttl: Duration) -> Result<Client> {
    Ok(Client::connector().with_session_timeout(ttl).connect(address).await?)
}

impl Requests for Client {
    type Held = ();

    async fn take(&self, name: &str) -> Result<Option<()>> {
        match self.create(name, b"x", &CreateMode::Ephemeral.with_acls(Acls::anyone_all())).await {
            Ok(_) => Ok(Some(())),
            Err(Error::NodeExists) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    async fn unlock(&self, name: &str, (): ()) -> Result<()> {
        Ok(self.delete(name, None).await?)
    }
}

/// A lock by the client's recipe.
struct Recipe {
    client: Client,
    folder: String,
}

pub(super) async fn work_recipe(address: &str, ttl: Duration) -> Result<()> {
    let client = connect(address, ttl).await?;
    let lock = |name| Recipe { client: client.clone(), folder: format!("/{name}") };
    serve(version("zookeeper-client"), lock).await
}

impl Lock for Recipe {
    /// The path of its node.
    type Held = String;

    async fn acquire(&self) -> Result<String> {
        let parents = CreateMode::Container.with_acls(Acls::anyone_all());
        let options = LockOptions::new(Acls::anyone_all()).with_ancestor_options(parents)?;
        let lock = self.client.lock(LockPrefix::new_curator(&self.folder, "lock-")?, b"x", options).await?;
        let path = lock.lock_path().to_owned();
        // Dropping the lock would delete its node in the background, where the deletion cannot be awaited.
        std::mem::forget(lock);
        Ok(path)
    }

    async fn release(&self, path: String) -> Result<()> {
        Ok(self.client.delete(&path, None).await?)
    }
}
