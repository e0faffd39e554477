//! An application whose Redis client uses native-tls and the system's CAs.

fn main() -> host::Result {
    host::run(async |url| {
        let config = redis::AsyncConnectionConfig::new().set_connection_timeout(None).set_response_timeout(None);
        let mut connection = redis::Client::open(url)?.get_multiplexed_async_connection_with_config(&config).await?;
        Ok(redis::cmd("PING").exec_async(&mut connection).await?)
    })
}
