//! [`Transport`]: HTTP for `object_store`, which otherwise hides a response's `Date`, status and error code.

use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime};

use http::{Method, StatusCode, header};
use http_body_util::{BodyExt as _, Limited};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::{self, connect};
use hyper_util::rt::{TokioExecutor, TokioTimer};
use lock_core::{Result, Tls, async_trait};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody, HttpResponse, HttpService,
};
use object_store::{ClientConfigKey, ClientOptions};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::{ClientConfig, RootCertStore};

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
    authorities: Option<Vec<CertificateDer<'static>>>,
    connect_timeout: Duration,
}

impl Transport {
    pub(super) fn new(config: &S3Config) -> Result<Transport> {
        let ca = config.ca.as_ref().map(|ca| Tls::with_ca(ca).load()).transpose()?.and_then(|files| files.ca);
        let authorities = ca.map(|ca| CertificateDer::pem_slice_iter(ca.bytes()).flatten().collect());
        Ok(Transport { authorities, connect_timeout: config.connect_timeout })
    }
}

impl HttpConnector for Transport {
    /// It is called for the bucket, and for a credential service.
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let is_plain = options.get_config_value(&ClientConfigKey::AllowHttp).as_deref() == Some("true");
        let mut roots = RootCertStore::empty();
        if !is_plain {
            let system = || rustls_native_certs::load_native_certs().certs;
            roots.add_parsable_certificates(self.authorities.clone().unwrap_or_else(system));
        }
        let tls = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
            .with_safe_default_protocol_versions()
            .map_err(|error| object_store::Error::Generic { store: "S3", source: error.into() })?;
        let https =
            HttpsConnectorBuilder::new().with_tls_config(tls.with_root_certificates(roots).with_no_client_auth());
        let https = if is_plain { https.https_or_http() } else { https.https_only() };
        let mut tcp = connect::HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(self.connect_timeout));
        let mut pool = legacy::Client::builder(TokioExecutor::new());
        pool.pool_timer(TokioTimer::new()).pool_idle_timeout(MAX_IDLE);
        Ok(HttpClient::new(Connections(pool.build(https.enable_http1().wrap_connector(tcp)))))
    }
}

#[derive(Debug)]
struct Connections(legacy::Client<HttpsConnector<connect::HttpConnector>, HttpRequestBody>);

#[async_trait]
impl HttpService for Connections {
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
