//! [`SerialStore`]: a distant store with one connection, which runs one statement at a time.

use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;

use lock_core::testing::Faulty;
use lock_core::*;
use tokio::sync::Mutex;
use tokio::time::sleep;

pub(super) const PLACES: usize = 4;

#[derive(Debug)]
pub(super) struct SerialStore {
    memory: MemoryStore,
    round_trip: Duration,
    connection: Mutex<()>,
}

impl SerialStore {
    pub(super) fn open(memory: &MemoryStore, round_trip: Duration) -> Arc<Faulty> {
        Faulty::new(Arc::new(SerialStore { memory: memory.clone(), round_trip, connection: Mutex::new(()) }))
    }

    async fn statement(&self) {
        let _connection = self.connection.lock().await;
        sleep(self.round_trip).await;
    }
}

#[async_trait]
impl RunStore for SerialStore {
    async fn read_runs(&self, name: &LockName) -> Result<Option<StoredRuns>> {
        self.statement().await;
        self.statement().await;
        self.memory.read_runs(name).await
    }

    async fn replace_runs(
        &self,
        name: &LockName,
        holder: Option<&Claim>,
        before: Option<&StoredRuns>,
        text: Option<&str>,
    ) -> Result<bool> {
        self.statement().await;
        self.memory.replace_runs(name, holder, before, text).await
    }

    async fn list_runs(&self, after: Option<&LockName>, limit: usize) -> Result<Vec<LockName>> {
        self.memory.list_runs(after, limit).await
    }
}

#[async_trait]
impl LockStore for SerialStore {
    fn guarantees(&self) -> Guarantees {
        self.memory.guarantees()
    }

    fn hints(&self) -> StoreHints {
        let mut hints = self.memory.hints();
        hints.max_concurrent_run_calls = NonZeroUsize::new(PLACES);
        hints
    }

    fn realm(&self) -> Realm {
        self.memory.realm()
    }

    async fn request(&self, claim: &Claim) -> Result<Attempt> {
        self.statement().await;
        self.memory.request(claim).await
    }

    async fn wait(&self, claim: &Claim, held: &Contention) -> Result<()> {
        self.memory.wait(claim, held).await
    }

    async fn renew(&self, batch: &RenewalBatch) -> Result<()> {
        self.memory.renew(batch).await
    }

    async fn release(&self, claim: &Claim, linger: Duration) -> Result<ReleaseOutcome> {
        self.statement().await;
        self.memory.release(claim, linger).await
    }

    async fn inspect(&self, name: &LockName, space: Space) -> Result<Vec<HeldBy>> {
        self.statement().await;
        self.memory.inspect(name, space).await
    }

    async fn list(&self, space: Space, after: Option<&LockName>, limit: usize) -> Result<Vec<(LockName, Vec<HeldBy>)>> {
        self.memory.list(space, after, limit).await
    }

    async fn break_lock(&self, name: &LockName, seen: &HeldBy, how: BreakMode) -> Result<Option<Eviction>> {
        self.memory.break_lock(name, seen, how).await
    }

    async fn new_realm(&self) -> Result<Realm> {
        self.memory.new_realm().await
    }

    fn token_raiser(&self) -> Option<&dyn TokenRaiser> {
        self.memory.token_raiser()
    }

    fn run_store(&self) -> Option<&dyn RunStore> {
        Some(self)
    }
}
