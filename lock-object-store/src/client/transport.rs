//! [`Transport`]: HTTP for `object_store`, which otherwise hides a response's `Date`, status and error code.

use std::fmt;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, SystemTime};

use http::uri::Scheme;
use http::{HeaderMap, Method, StatusCode, header};
use http_body_util::{BodyExt as _, Limited};
use hyper_rustls::HttpsConnectorBuilder;
use hyper_util::client::legacy::{self, connect};
use hyper_util::rt::{TokioExecutor, TokioTimer};
use lock_core::kit::locked;
use lock_core::{Result, Tls, TlsExt as _, TlsFiles, async_trait};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody, HttpResponse, HttpService,
};
use object_store::{ClientConfigKey, ClientOptions};

use super::connect::TcpConnector;

const MAX_RESPONSE_BYTES: usize = 8 << 20;
/// Shorter than the time after which servers close an idle connection, which could fail a write.
const MAX_IDLE: Duration = Duration::from_secs(15);

/// A request extension in which the transport records whether the request was sent, and its reply.
#[derive(Debug, Default)]
pub(super) struct Trace {
    pub(super) sent: OnceLock<()>,
    pub(super) reply: OnceLock<Reply>,
}

#[derive(Debug)]
pub(super) struct Reply {
    pub(super) status: StatusCode,
    pub(super) date: Option<SystemTime>,
    /// The server's error code, or empty.
    pub(super) code: String,
    pub(super) retry_after: Option<String>,
    pub(super) retention: Retention,
}

/// What a response says about how the server keeps an object.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Retention {
    pub(crate) expires: bool,
    pub(crate) is_versioned: bool,
}

impl Retention {
    fn of(headers: &HeaderMap) -> Retention {
        let text = |name: &str| headers.get(name)?.to_str().ok();
        let version = text("x-amz-version-id").or_else(|| text("x-ms-version-id"));
        Retention {
            expires: text("x-amz-expiration").is_some_and(|rule| rule.contains("expiry-date")),
            // An object that was written while versioning was off has the version "null".
            is_versioned: version.is_some_and(|version| version != "null"),
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Transport {
    files: Arc<TlsFiles>,
    connect_timeout: Duration,
    /// The number of resets.
    generation: Arc<AtomicU64>,
}

impl Transport {
    pub(crate) fn new(ca: Option<&Path>, connect_timeout: Duration) -> Result<Transport> {
        let files = Arc::new(ca.map_or_else(Tls::default, Tls::with_ca).load_files()?);
        Ok(Transport { files, connect_timeout, generation: Arc::default() })
    }

    /// Makes the next request try new connections. Those in flight continue.
    pub(crate) fn reset(&self) {
        self.generation.fetch_add(1, Ordering::Relaxed);
    }

    fn connections<C>(&self, connector: C) -> Connections<C> {
        Connections { connector, generation: self.generation.clone(), tried: AtomicU64::new(0), pool: Mutex::default() }
    }
}

impl HttpConnector for Transport {
    /// It is called for the bucket, and for a credential service.
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let tcp = |scheme| TcpConnector { scheme, timeout: self.connect_timeout };
        if options.get_config_value(&ClientConfigKey::AllowHttp).as_deref() == Some("true") {
            return Ok(HttpClient::new(self.connections(tcp(Scheme::HTTP))));
        }
        let tls = self.files.client_config();
        let tls = tls.map_err(|error| object_store::Error::Generic { store: "TLS", source: error.into() })?;
        let https = HttpsConnectorBuilder::new().with_tls_config(tls).https_only().enable_http1();
        Ok(HttpClient::new(self.connections(https.wrap_connector(tcp(Scheme::HTTPS)))))
    }
}

#[derive(Debug)]
struct Connections<C> {
    connector: C,
    generation: Arc<AtomicU64>,
    /// The last generation for which a new pool was tried.
    tried: AtomicU64,
    pool: Mutex<Option<legacy::Client<C, HttpRequestBody>>>,
}

impl<C: connect::Connect + Clone + Send + Sync + 'static> Connections<C> {
    fn new_pool(&self) -> legacy::Client<C, HttpRequestBody> {
        let mut builder = legacy::Client::builder(TokioExecutor::new());
        builder.pool_timer(TokioTimer::new()).pool_idle_timeout(MAX_IDLE);
        builder.build(self.connector.clone())
    }

    /// Returns a new pool for the first request after a reset.
    fn trial_pool(&self) -> Option<legacy::Client<C, HttpRequestBody>> {
        let generation = self.generation.load(Ordering::Relaxed);
        let is_tried = self.tried.fetch_max(generation, Ordering::Relaxed) >= generation;
        if is_tried { None } else { Some(self.new_pool()) }
    }

    fn pool(&self) -> legacy::Client<C, HttpRequestBody> {
        locked(&self.pool).get_or_insert_with(|| self.new_pool()).clone()
    }
}

#[async_trait]
impl<C: connect::Connect + Clone + fmt::Debug + Send + Sync + 'static> HttpService for Connections<C> {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let trace = request.extensions().get::<Arc<Trace>>().cloned().unwrap_or_default();
        let _ = trace.sent.set(());
        let is_write = request.method() == Method::PUT;
        let connection = connect::capture_connection(&mut request);
        let trial = self.trial_pool();
        let pool = trial.clone().unwrap_or_else(|| self.pool());
        let response = pool.request(request).await.map_err(|error| HttpError::new(HttpErrorKind::Unknown, error))?;
        // The old connections are kept until a new one has worked, because they may be the only ones that do.
        if trial.is_some() {
            *locked(&self.pool) = trial;
        }
        let (head, body) = response.into_parts();
        // MinIO closes the connection after a refused write, without announcing it.
        let is_minio = head.headers.get(header::SERVER).is_some_and(|server| server.as_bytes().starts_with(b"MinIO"));
        if is_minio && is_write && !head.status.is_success() {
            let metadata = connection.connection_metadata();
            if let Some(connected) = metadata.as_ref() {
                connected.poison();
            }
        }
        let body = Limited::new(body, MAX_RESPONSE_BYTES).collect().await;
        let body = body.map_err(|error| HttpError::new_boxed(HttpErrorKind::Interrupted, error))?.to_bytes();
        let text = |name| head.headers.get(name)?.to_str().ok();
        let date = text(header::DATE).and_then(|date| httpdate::parse_http_date(date).ok());
        let retry_after = text(header::RETRY_AFTER).map(str::to_owned);
        let code = if head.status.is_success() { String::new() } else { error_code(&body) };
        let retention = Retention::of(&head.headers);
        let _ = trace.reply.set(Reply { status: head.status, date, code, retry_after, retention });
        Ok(HttpResponse::from_parts(head, body.into()))
    }
}

fn error_code(body: &[u8]) -> String {
    let body = String::from_utf8_lossy(body);
    let code = body.split_once("<Code>").unwrap_or_default().1;
    code.chars().take_while(|letter| letter.is_ascii_alphanumeric() || "._".contains(*letter)).take(64).collect()
}
