//! Bare requests to Consul over persistent connections.

use std::sync::Mutex;

use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;

/// A pool of connections to one agent.
pub(super) struct ConsulHttp {
    address: String,
    permits: Semaphore,
    idle: Mutex<Vec<BufReader<TcpStream>>>,
}

impl ConsulHttp {
    pub(super) fn new(address: &str) -> ConsulHttp {
        ConsulHttp { address: address.to_owned(), permits: Semaphore::new(90), idle: Mutex::default() }
    }

    /// Sends a request, and returns the response body.
    pub(super) async fn call(&self, method: &str, path: &str, body: &str) -> std::io::Result<String> {
        let _permit = self.permits.acquire().await.map_err(std::io::Error::other)?;
        let idle = self.idle.lock().expect("BUG: a panic with the lock").pop();
        let mut connection = match idle {
            Some(connection) => connection,
            None => {
                let stream = TcpStream::connect(&self.address).await?;
                stream.set_nodelay(true)?;
                BufReader::new(stream)
            }
        };
        let length = body.len();
        let request = format!("{method} {path} HTTP/1.1\r\nHost: consul\r\nContent-Length: {length}\r\n\r\n{body}");
        connection.write_all(request.as_bytes()).await?;
        let (mut line, mut length) = (String::new(), 0);
        while line != "\r\n" {
            line.clear();
            if connection.read_line(&mut line).await? == 0 {
                return Err(std::io::ErrorKind::UnexpectedEof.into());
            }
            if let Some(given) = line.strip_prefix("Content-Length: ") {
                length = given.trim().parse().map_err(std::io::Error::other)?;
            }
        }
        let mut answer = vec![0; length];
        connection.read_exact(&mut answer).await?;
        self.idle.lock().expect("BUG: a panic with the lock").push(connection);
        String::from_utf8(answer).map_err(std::io::Error::other)
    }

    /// Opens a session with this TTL in seconds, and returns its ID.
    pub(super) async fn open_session(&self, ttl: u64) -> std::io::Result<String> {
        let session = format!(r#"{{"TTL":"{ttl}s","LockDelay":"0s","Behavior":"delete"}}"#);
        let opened = self.call("PUT", "/v1/session/create", &session).await?;
        opened.split('"').nth(3).map(str::to_owned).ok_or_else(|| std::io::Error::other(opened.clone()))
    }
}
