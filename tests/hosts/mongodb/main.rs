//! An application on the MongoDB driver, with `bson` 3 and aws-lc.

use mongodb::bson::doc;

fn main() -> host::Result {
    host::run(async |url| {
        // This panics if a second provider has been enabled.
        rustls::ClientConfig::builder();
        let database = mongodb::Client::with_uri_str(url).await?.database("app");
        // Only `bson` 3 has this function.
        let ping = mongodb::bson::serialize_to_document(&doc! { "ping": 1 })?;
        database.run_command(ping).await?;
        Ok(())
    })
}
