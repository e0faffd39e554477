//! TLS options, and the reason for a failed handshake, which the client does not report.

use std::io::{Read as _, Write as _};
use std::sync::Arc;
use std::time::Duration;

use lock_core::kit::erased::join_all;
use lock_core::kit::{Reloading, certificate_refusal};
use lock_core::{Error, ErrorKind, Result, Tls, TlsExt as _, TlsFiles, runtime};
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, StreamOwned};
use tokio::net::TcpStream;
use zookeeper_client::{Connector, TlsOptions};

use super::resolve::split;
use crate::config::{ZkConfig, missing_ca};

/// The limit on connecting, and on each read and write.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the connector with the current certificate files.
pub(super) fn configure(connector: Connector, tls: &Tls) -> Result<Reloading<Connector>> {
    let first = with_files(connector.clone(), &tls.load_files()?)?;
    Ok(tls.reloading(first, move |files| with_files(connector.clone(), files)))
}

fn with_files(connector: Connector, files: &TlsFiles) -> Result<Connector> {
    let ca = files.ca.as_ref().ok_or_else(missing_ca)?;
    Tls::install_provider()?;
    let mut options = TlsOptions::new().with_pem_ca(ca.text()?).map_err(|error| ca.refuse(error))?;
    if let Some((certificate, key)) = &files.identity {
        let identified = options.with_pem_identity(certificate.text()?, key.text()?);
        options = identified.map_err(|error| certificate.refuse(error))?;
    }
    Ok(connector.with_tls(options))
}

/// Replaces a connection error with a certificate error, if a certificate is refused at every server.
///
/// If a server rejects a certificate without giving the reason, the error stays `Unavailable`. Treating every
/// unrecognized refusal as final would end waits during a failover.
pub(crate) async fn explain(error: Error, config: &ZkConfig) -> Error {
    if error.kind() != ErrorKind::Unavailable {
        return error;
    }
    let Some(tls) = config.tls.as_ref().and_then(client_config) else { return error };
    let Ok(background) = runtime::background() else { return error };
    let attempts = config.servers.iter().map(|server| background.spawn(refusal(server.clone(), tls.clone())));
    let refusals: Option<Vec<_>> = join_all(attempts).await.into_iter().map(|found| found.ok().flatten()).collect();
    let Some(why) = refusals.and_then(|mut refusals| refusals.pop()) else { return error };
    Error::refused(ErrorKind::Denied, format!("cannot open a ZooKeeper session at {why}"))
}

fn client_config(tls: &Tls) -> Option<Arc<ClientConfig>> {
    tls.load_files().ok()?.client_config().ok().map(Arc::new)
}

async fn refusal(server: String, tls: Arc<ClientConfig>) -> Option<String> {
    let (host, port) = split(&server);
    let connection = ClientConnection::new(tls, ServerName::try_from(host.to_owned()).ok()?).ok()?;
    let socket = tokio::time::timeout(TIMEOUT, TcpStream::connect((host, port))).await.ok()?.ok()?.into_std().ok()?;
    let exchange = move || {
        socket.set_nonblocking(false)?;
        socket.set_read_timeout(Some(TIMEOUT))?;
        socket.set_write_timeout(Some(TIMEOUT))?;
        // With TLS 1.3, the server refuses a client only after the client's handshake has ended.
        let mut stream = StreamOwned::new(connection, socket);
        stream.write_all(b"srvr")?;
        stream.read_exact(&mut [0])
    };
    let failure = tokio::task::spawn_blocking(exchange).await.ok()?.err()?;
    certificate_refusal(&failure.to_string()).map(|why| format!("{server}: {why}"))
}
