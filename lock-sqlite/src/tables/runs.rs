//! The table `runs`, with the run records of each job. The first job creates it, and earlier releases ignore it.

use lock_core::LockName;
use rusqlite::{OptionalExtension as _, params};

use super::Tables;
use crate::error::OpError;

const CREATE: &str = "create table if not exists runs (name text primary key, records text not null) strict";

impl Tables<'_> {
    fn has_runs(&self) -> rusqlite::Result<bool> {
        self.db.table_exists(Some("main"), "runs")
    }

    pub(crate) fn runs(&self, name: &LockName) -> Result<Option<String>, OpError> {
        if !self.has_runs()? {
            return Ok(None);
        }
        let select = "select records from runs where name = ?1";
        Ok(self.db.query_row(select, [name.as_str()], |row| row.get(0)).optional()?)
    }

    pub(crate) fn set_runs(&mut self, name: &LockName, text: Option<&str>) -> Result<(), OpError> {
        self.db.execute_batch(CREATE)?;
        match text {
            Some(text) => self.db.execute("replace into runs values (?1, ?2)", [name.as_str(), text])?,
            None => self.db.execute("delete from runs where name = ?1", [name.as_str()])?,
        };
        Ok(())
    }

    pub(crate) fn names_with_runs(&self, after: Option<&LockName>, limit: usize) -> Result<Vec<LockName>, OpError> {
        if !self.has_runs()? {
            return Ok(Vec::new());
        }
        let mut select = self.db.prepare("select name from runs where name > ?1 order by name limit ?2")?;
        let bounds = params![after.map_or("", LockName::as_str), i64::try_from(limit).unwrap_or(i64::MAX)];
        let names = select.query_map(bounds, |row| row.get::<_, String>(0))?;
        names.map(|name| Ok(LockName::new(name?)?)).collect()
    }
}
