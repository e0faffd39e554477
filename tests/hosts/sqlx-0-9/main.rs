//! An application on sqlx 0.9 that trusts only bundled CAs.

use leasehold::postgres::{PostgresConfig, PostgresStore};

fn main() -> host::Result {
    host::run(async |url| {
        let untrusted = sqlx::PgPool::connect(&url).await.expect_err("the system's CAs have replaced the bundled ones");
        assert!(untrusted.to_string().contains("UnknownIssuer"), "{untrusted}");
        let url = format!("{url}&sslrootcert={}", std::env::var("SSL_CERT_FILE")?);
        let pool: leasehold::postgres::sqlx::PgPool = sqlx::PgPool::connect(&url).await?;
        let store = PostgresStore::from_pool(pool, PostgresConfig::default()).await?;
        Ok(host::lock(&leasehold::Locks::new(store)).await?)
    })
}
