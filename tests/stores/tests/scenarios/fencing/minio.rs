//! The object fence on a MinIO that ignores `If-Match` for a missing object.

use std::sync::Arc;

use futures_util::TryStreamExt;
use http_body_util::BodyExt;
use leasehold::object_store::FencedObjects;
use lock_testkit::Minio;
use object_store::aws::AmazonS3Builder;
use object_store::client::{HttpClient, HttpConnector, HttpError, HttpRequest, HttpResponse, HttpService};
use object_store::{ClientOptions, ObjectStore};

use super::Result;

/// The workspace builds `object_store` without an HTTP client.
#[derive(Clone, Debug)]
struct Transport(reqwest::Client);

impl HttpConnector for Transport {
    fn connect(&self, _options: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait::async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let response = self.0.execute(request.map(reqwest::Body::wrap).try_into().unwrap()).await.unwrap();
        let (head, body) = http::Response::from(response).into_parts();
        Ok(HttpResponse::from_parts(head, body.collect().await.unwrap().to_bytes().into()))
    }
}

#[tokio::test]
async fn uncontended_s3_writes_leave_no_visible_object_among_the_data() -> Result {
    let server = Minio::start();
    let (key_id, secret) = Minio::LOGIN.split_once(':').unwrap();
    // MinIO closes a connection after a refused write without announcing it, and `Transport` treats any error as fatal.
    let client = reqwest::Client::builder().no_proxy().pool_max_idle_per_host(0).build()?;
    let store = AmazonS3Builder::new()
        .with_endpoint(server.endpoint())
        .with_http_connector(Transport(client))
        .with_allow_http(true)
        .with_bucket_name("locks")
        .with_access_key_id(key_id)
        .with_secret_access_key(secret)
        .build()?;
    let store = Arc::new(store);
    for day in 1..=2 {
        let objects = FencedObjects::new(store.clone());
        objects.put(&format!("logs/eu/{day}.csv").into(), &format!("x.{day}.r").parse()?, "a,b").await?;
    }
    let mut names: Vec<_> = store.list(None).map_ok(|object| object.location.to_string()).try_collect().await?;
    names.retain(|name| name != "logs/eu/_check.leasehold");
    assert_eq!(names, ["logs/eu/1.csv", "logs/eu/2.csv"]);
    Ok(())
}
