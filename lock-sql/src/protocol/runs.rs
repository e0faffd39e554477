//! Run records of jobs, which are rows of the shares table that belong to no lease.

use lock_core::{Claim, Error, ErrorKind, LockName, Result, StoredRuns};

use crate::client::Response as _;
use crate::protocol::dialect::Dialect;

/// Reads a job's run record.
pub async fn read_runs<D: Dialect>(dialect: &D, name: &LockName) -> Result<Option<StoredRuns>> {
    let mut record = None;
    for statement in &dialect.statements().read_runs {
        let reply = match dialect.run(statement, &[name.to_string().into()]).await {
            Err(error) if is_table_missing(dialect, &error) => return Ok(None),
            reply => reply?,
        };
        let Some(row) = reply.rows().next() else { return Ok(None) };
        record = Some(StoredRuns::new(reply.text(row, "value").ok_or_else(|| reply.unexpected())?));
        // The next statement confirms a write. A user who cannot have made one may lack the privileges for that.
        if !reply.may_be_unconfirmed() || !dialect.may_write_runs() {
            break;
        }
    }
    Ok(record)
}

/// Replaces a job's run record if it is still `before`, and if `holder` holds the job's lock.
pub async fn replace_runs<D: Dialect>(
    dialect: &D,
    name: &LockName,
    holder: Option<&Claim>,
    before: Option<&StoredRuns>,
    text: Option<&str>,
) -> Result<bool> {
    if !dialect.may_write_runs() {
        dialect.check_run_access().await?;
    }
    let statement = match (before, text) {
        (None, None) => return Ok(false),
        (None, Some(_)) => &dialect.statements().insert_runs,
        (Some(_), Some(_)) => &dialect.statements().update_runs,
        (Some(_), None) => &dialect.statements().delete_runs,
    };
    let values = [
        name.to_string().into(),
        holder.map(|claim| D::Value::from(claim.holder())).unwrap_or_default(),
        before.map(|before| D::Value::from(before.text.clone())).unwrap_or_default(),
        text.map(|text| D::Value::from(text.to_owned())).unwrap_or_default(),
    ];
    dialect.run(statement, &values).await?.changed()
}

/// Lists the next jobs that have a run record.
pub async fn list_runs<D: Dialect>(dialect: &D, after: Option<&LockName>, limit: usize) -> Result<Vec<LockName>> {
    let values = [after.map_or("", LockName::as_str).to_owned().into(), (limit as u64).into()];
    let reply = match dialect.run(&dialect.statements().list_runs, &values).await {
        Err(error) if is_table_missing(dialect, &error) => return Ok(Vec::new()),
        reply => reply?,
    };
    let names = reply.rows().map(|row| LockName::new(reply.text(row, "job")?).ok());
    names.collect::<Option<_>>().ok_or_else(|| reply.unexpected())
}

/// Returns true if a read failed because the tables are from a release without run records. `status` must work
/// there, and a job fails at its first write.
fn is_table_missing<D: Dialect>(dialect: &D, error: &Error) -> bool {
    let was_missing = dialect.shares_error().is_some_and(|cause| cause.kind() == ErrorKind::InvalidConfig);
    was_missing && error.kind() == ErrorKind::InvalidConfig
}
