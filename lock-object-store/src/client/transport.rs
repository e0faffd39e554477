//! [`Transport`]: HTTP for `object_store`, which otherwise hides a response's `Date`, status and error code.

use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime};

use http::{Method, StatusCode, header};
use http_body_util::{BodyExt as _, Limited};
use hyper_rustls::HttpsConnectorBuilder;
use hyper_util::client::legacy::{self, connect};
use hyper_util::rt::{TokioExecutor, TokioTimer};
use lock_core::{Result, Tls, TlsFiles, async_trait};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody, HttpResponse, HttpService,
};
use object_store::{ClientConfigKey, ClientOptions};

use crate::config::S3Config;

const MAX_RESPONSE_BYTES: usize = 8 << 20;
/// Shorter than the time after which servers close an idle connection, which could fail a write.
const MAX_IDLE: Duration = Duration::from_secs(15);

/// An extension of a request, in which the transport notes what became of it.
#[derive(Debug, Default)]
pub(super) struct Trace {
    pub(super) sent: OnceLock<()>,
    pub(super) reply: OnceLock<Reply>,
}

#[derive(Debug)]
pub(super) struct Reply {
    pub(super) status: StatusCode,
    pub(super) date: Option<SystemTime>,
    /// S3's error code, or empty.
    pub(super) code: String,
}

#[derive(Debug)]
pub(super) struct Transport {
    files: TlsFiles,
    connect_timeout: Duration,
}

impl Transport {
    pub(super) fn new(config: &S3Config) -> Result<Transport> {
        let files = config.ca.as_ref().map_or_else(Tls::default, Tls::with_ca).load_files()?;
        Ok(Transport { files, connect_timeout: config.connect_timeout })
    }
}

impl HttpConnector for Transport {
    /// It is called for the bucket, and for a credential service.
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let mut tcp = connect::HttpConnector::new();
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(self.connect_timeout));
        let mut pool = legacy::Client::builder(TokioExecutor::new());
        pool.pool_timer(TokioTimer::new()).pool_idle_timeout(MAX_IDLE);
        if options.get_config_value(&ClientConfigKey::AllowHttp).as_deref() == Some("true") {
            return Ok(HttpClient::new(Connections(pool.build(tcp))));
        }
        tcp.enforce_http(false);
        let tls = self.files.client_config();
        let tls = tls.map_err(|error| object_store::Error::Generic { store: "S3", source: error.into() })?;
        let https = HttpsConnectorBuilder::new().with_tls_config(tls).https_only().enable_http1();
        Ok(HttpClient::new(Connections(pool.build(https.wrap_connector(tcp)))))
    }
}

#[derive(Debug)]
struct Connections<C>(legacy::Client<C, HttpRequestBody>);

#[async_trait]
impl<C: connect::Connect + Clone + fmt::Debug + Send + Sync + 'static> HttpService for Connections<C> {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let trace = request.extensions().get::<Arc<Trace>>().cloned().unwrap_or_default();
        let _ = trace.sent.set(());
        let (is_write, connection) = (request.method() == Method::PUT, connect::capture_connection(&mut request));
        let response = self.0.request(request).await.map_err(|error| HttpError::new(HttpErrorKind::Unknown, error))?;
        let (head, body) = response.into_parts();
        // MinIO closes the connection after a refused write, without announcing it.
        if is_write && !head.status.is_success() {
            connection.connection_metadata().iter().for_each(connect::Connected::poison);
        }
        let body = Limited::new(body, MAX_RESPONSE_BYTES).collect().await;
        let body = body.map_err(|error| HttpError::new_boxed(HttpErrorKind::Interrupted, error))?.to_bytes();
        let date = head.headers.get(header::DATE).and_then(|date| httpdate::parse_http_date(date.to_str().ok()?).ok());
        let code = if head.status.is_success() { String::new() } else { error_code(&body) };
        let _ = trace.reply.set(Reply { status: head.status, date, code });
        Ok(HttpResponse::from_parts(head, body.into()))
    }
}

fn error_code(body: &[u8]) -> String {
    let body = String::from_utf8_lossy(body);
    let code = body.split_once("<Code>").unwrap_or_default().1;
    code.chars().take_while(char::is_ascii_alphanumeric).take(64).collect()
}
