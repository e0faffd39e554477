//! Run records of jobs, which are rows of the shares table that belong to no lease.

use lock_core::{Claim, LockName, Result, StoredRuns};

use crate::client::Response as _;
use crate::protocol::dialect::Dialect;

/// Reads a job's run record.
pub async fn read_runs<D: Dialect>(dialect: &D, name: &LockName) -> Result<Option<StoredRuns>> {
    // `status` must work without the table. A job fails at its first write.
    if dialect.shares_error().is_some() {
        return Ok(None);
    }
    let mut record = None;
    for statement in &dialect.statements().read_runs {
        let reply = dialect.run(statement, &[name.to_string().into()]).await?;
        let Some(row) = reply.rows().next() else { return Ok(None) };
        record = Some(StoredRuns::new(reply.text(row, "value").ok_or_else(|| reply.unexpected())?));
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
    if let Some(error) = dialect.shares_error() {
        return Err(error.clone());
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
    if dialect.shares_error().is_some() {
        return Ok(Vec::new());
    }
    let values = [after.map_or("", LockName::as_str).to_owned().into(), (limit as u64).into()];
    let reply = dialect.run(&dialect.statements().list_runs, &values).await?;
    let names = reply.rows().map(|row| LockName::new(reply.text(row, "job")?).ok());
    names.collect::<Option<_>>().ok_or_else(|| reply.unexpected())
}
