//! The fence statement that fails instead of returning no row.

use std::time::Duration;

use lock_core::{Claim, LockStore};

use crate::fixture::{LONG_TTL, Table, grant, name};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn demand_fails_where_check_returns_no_row() {
    let table = Table::new().await;
    let store = table.open().await;
    let claim = Claim::new(name("job"), LONG_TTL);
    let token = grant(&*store, &claim).await;
    let demand = |holder: String| {
        let sql = store.fence_condition().demand().replace("$1", "'job'").replace("$2", &token.number().to_string());
        table.server.try_psql(&sql.replace("$3", &format!("'{holder}'")))
    };
    assert_eq!(demand(claim.holder().to_string()), Ok("1".to_owned()));
    store.release(&claim, Duration::ZERO).await.unwrap();
    let refused = demand(claim.holder().to_string()).unwrap_err();
    assert!(refused.contains("division by zero"), "{refused}");
}
