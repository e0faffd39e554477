//! A row for each lock, through a pool of eight connections, asked again every tenth of a second.

use std::time::Duration;

use async_trait::async_trait;
use sqlx::mysql::{MySqlPool, MySqlPoolOptions};
use sqlx::{AssertSqlSafe, MySql};

use super::{Bare, Result};

pub(crate) struct MariaDb(MySqlPool);

const TABLE: &str = "create table if not exists bare (name varchar(255) primary key, expires_at datetime(6) not null)";
const TAKE: &str = "insert ignore into bare values (?, utc_timestamp(6) + interval ? microsecond)";
const TAKE_EXPIRED: &str = "update bare set expires_at = utc_timestamp(6) + interval ? microsecond
                            where name = ? and expires_at < utc_timestamp(6)";
const RENEW: &str = "update bare set expires_at = utc_timestamp(6) + interval ? microsecond
                     where expires_at > utc_timestamp(6) and name in (";
const RELEASE: &str = "delete from bare where name = ? and expires_at > utc_timestamp(6)";

impl MariaDb {
    pub(crate) async fn connect(url: &str) -> Result<MariaDb> {
        let pool =
            MySqlPoolOptions::new().max_connections(8).acquire_timeout(Duration::from_secs(60)).connect(url).await?;
        sqlx::query(TABLE).execute(&pool).await?;
        Ok(MariaDb(pool))
    }
}

#[async_trait]
impl Bare for MariaDb {
    async fn acquire(&self, name: &str, ttl: Duration) -> Result<String> {
        loop {
            if let Some(key) = self.take(name, ttl).await? {
                return Ok(key);
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    async fn take(&self, name: &str, ttl: Duration) -> Result<Option<String>> {
        let ttl = ttl.as_micros() as u64;
        let mut taken = sqlx::query(TAKE).bind(name).bind(ttl).execute(&self.0).await?;
        if taken.rows_affected() == 0 {
            taken = sqlx::query(TAKE_EXPIRED).bind(ttl).bind(name).execute(&self.0).await?;
        }
        Ok((taken.rows_affected() == 1).then(|| name.to_owned()))
    }

    async fn renew(&self, keys: &[String], ttl: Duration) -> Result<()> {
        for some in keys.chunks(512) {
            let sql = format!("{RENEW}{})", vec!["?"; some.len()].join(","));
            let query = sqlx::query::<MySql>(AssertSqlSafe(sql)).bind(ttl.as_micros() as u64);
            some.iter().fold(query, |query, key| query.bind(key)).execute(&self.0).await?;
        }
        Ok(())
    }

    async fn release(&self, key: &str) -> Result<bool> {
        Ok(sqlx::query(RELEASE).bind(key).execute(&self.0).await?.rows_affected() == 1)
    }
}
