//! A loopback relay that does the TLS of one connection in place of sqlx.
//!
//! sqlx always trusts the system's CAs besides a named one, cannot check one name while it connects to another
//! address, and accepts neither a socket nor a TLS configuration. Without the relay, the store would
//! accept servers that psql refuses (`tls_works_as_in_psql`), and lose `hostaddr`
//! (`a_waiter_is_notified_over_a_connection_with_a_named_ca_and_address`). It also gives TLS to an application
//! whose sqlx has none.

use std::io;
use std::net::Ipv4Addr;
use std::sync::Arc;

use lock_core::kit::erased::TaskSet;
use lock_core::{TlsFiles, random};
use lock_sql::{BoxFuture, spawn};
use rustls::pki_types::ServerName;
use sqlx::postgres::{PgConnectOptions, PgSslMode};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;
use tokio_rustls::TlsConnector;

use crate::client::tls::Endpoint;
use crate::client::tls::verifier::client_config;

/// The protocol's `SSLRequest` message.
const SSL_REQUEST: [u8; 8] = [0, 0, 0, 8, 4, 210, 22, 47];
/// The server's limit for a startup message.
const MAX_STARTUP_BYTES: u32 = 10_000;

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

/// Connects to the server, and calls `connect` with options that lead to that connection.
pub(super) async fn open<T, F>(
    endpoint: &Endpoint,
    files: &TlsFiles,
    connect: impl FnOnce(PgConnectOptions) -> F,
) -> sqlx::Result<T>
where
    F: Future<Output = sqlx::Result<T>>,
{
    let Some(far) = connect_to_server(endpoint, files).await? else {
        return connect(endpoint.addressed_options()).await;
    };
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
    // Any local user can reach the port, so our client proves itself with a secret in place of the database.
    let options = endpoint.options.clone();
    let secret = random::hex128();
    let database = options.get_database().unwrap_or(options.get_username()).to_owned();
    let options = options.host("127.0.0.1").port(listener.local_addr()?.port());
    let options = options.ssl_mode(PgSslMode::Disable).database(&secret);
    let (report, mut failure) = oneshot::channel();
    let relaying = async move {
        let (near, startup) = accept(listener, &secret, &database).await?;
        spawn(relay(near, far, startup, report));
        std::future::pending::<io::Result<T>>().await
    };
    tokio::select! {
        // sqlx sees only a closed socket when the server rejects the client's certificate.
        connected = connect(options) => connected.map_err(|error| match error {
            sqlx::Error::Io(own) => sqlx::Error::Io(failure.try_recv().unwrap_or(own)),
            other => other,
        }),
        failed = relaying => Ok(failed?),
    }
}

/// Returns `None` if neither the server nor sqlx has TLS, and the mode allows that. sqlx can then connect directly.
fn connect_to_server<'a>(
    endpoint: &'a Endpoint,
    files: &'a TlsFiles,
) -> BoxFuture<'a, sqlx::Result<Option<Box<dyn Stream>>>> {
    Box::pin(async move {
        let host = endpoint.options.get_host();
        let mode = endpoint.options.get_ssl_mode();
        let mut stream = match endpoint.address {
            Some(address) => TcpStream::connect(address).await?,
            None => TcpStream::connect((host, endpoint.options.get_port())).await?,
        };
        stream.set_nodelay(true)?;
        stream.write_all(&SSL_REQUEST).await?;
        match stream.read_u8().await? {
            b'S' => {}
            b'N' if matches!(mode, PgSslMode::Prefer) => {
                return Ok(if sqlx_core::net::tls::available() {
                    Some(Box::new(stream) as Box<dyn Stream>)
                } else {
                    None
                });
            }
            b'N' => return Err(sqlx::Error::Tls("server does not support TLS".into())),
            _ => return Err(sqlx::Error::Protocol("unexpected response to the request for TLS".to_owned())),
        }
        let config =
            client_config(mode, files, endpoint.needs_tls13).map_err(|error| sqlx::Error::Tls(error.into()))?;
        let name = ServerName::try_from(host.to_owned()).map_err(|error| sqlx::Error::Tls(error.into()))?;
        let encrypted = TlsConnector::from(Arc::new(config)).connect(name, stream).await?;
        Ok(Some(Box::new(encrypted) as Box<dyn Stream>))
    })
}

/// Waits for the client that knows `secret`, and returns it with its startup message for `database`.
fn accept<'a>(
    listener: TcpListener,
    secret: &'a str,
    database: &'a str,
) -> BoxFuture<'a, io::Result<(TcpStream, Vec<u8>)>> {
    Box::pin(async move {
        let mut clients = TaskSet::default();
        loop {
            tokio::select! {
                accepted = listener.accept() => clients.spawn(read_startup(accepted?.0)),
                Some(read) = clients.join_next() => {
                    let Ok(Ok((client, body))) = read else { continue };
                    let Some(at) = body.windows(secret.len()).position(|part| part == secret.as_bytes()) else {
                        continue;
                    };
                    let body = [&body[..at], database.as_bytes(), &body[at + secret.len()..]].concat();
                    let length = u32::try_from(body.len() + 4).map_err(io::Error::other)?;
                    return Ok((client, [&length.to_be_bytes()[..], &body[..]].concat()));
                }
            }
        }
    })
}

async fn read_startup(mut client: TcpStream) -> io::Result<(TcpStream, Vec<u8>)> {
    client.set_nodelay(true)?;
    let length = client.read_u32().await?.clamp(4, MAX_STARTUP_BYTES) - 4;
    let mut body = Vec::new();
    (&mut client).take(length.into()).read_to_end(&mut body).await?;
    Ok((client, body))
}

/// Copies in both directions until one side ends. An error is reported before the client's socket closes.
fn relay(
    mut near: TcpStream,
    far: Box<dyn Stream>,
    startup: Vec<u8>,
    report: oneshot::Sender<io::Error>,
) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let (from_near, mut to_near) = near.split();
        let (mut from_far, mut to_far) = tokio::io::split(far);
        let mut from_near = startup.as_slice().chain(from_near);
        let sending = async {
            // After a failed write, the server's last message says why.
            if tokio::io::copy(&mut from_near, &mut to_far).await.is_err() {
                tokio::time::sleep(std::time::Duration::from_millis(100)).await;
            }
        };
        tokio::select! {
            biased;
            received = tokio::io::copy(&mut from_far, &mut to_near) => {
                if let Err(error) = received {
                    drop(report.send(error));
                }
            }
            () = sending => {}
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_the_client_with_the_secret_is_relayed() {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let mut clients = Vec::new();
        for message in [&b""[..], b"\0\0\0\x0b<guess>", b"\0\0\0\x0c<secret>"] {
            let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
            client.write_all(message).await.unwrap();
            clients.push(client);
        }
        let (accepted, startup) = accept(listener, "secret", "db").await.unwrap();
        assert_eq!(accepted.peer_addr().unwrap(), clients[2].local_addr().unwrap());
        assert_eq!(startup, b"\0\0\0\x08<db>");
    }
}
