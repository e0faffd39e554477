//! An application on sqlx 0.8, which uses only PostgreSQL.

use sqlx::{Connection as _, PgConnection};

fn main() -> host::Result {
    host::run(async |url| Ok(PgConnection::connect(&url).await?.ping().await?))
}
