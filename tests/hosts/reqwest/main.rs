//! An application with reqwest's default TLS, and its own SQLite in the newest rusqlite that leasehold accepts.

fn main() -> host::Result {
    host::run(async |url| {
        assert!(rustls::crypto::CryptoProvider::get_default().is_none(), "a store has installed a provider");
        reqwest::Client::builder().no_proxy().build()?.get(url).send().await?.error_for_status()?;
        Ok(())
    })
}
