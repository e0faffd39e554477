//! An HTTP proxy that lets a test observe, delay or answer individual requests.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;

use lock_testkit::ConsulServer;

/// An intercepted request.
#[derive(Clone)]
pub(crate) struct Request {
    /// The method and path, such as `PUT /v1/txn`.
    pub(crate) line: String,
    pub(crate) body: String,
    server: String,
}

impl Request {
    /// Sends the request to the server, and returns the whole response.
    pub(crate) fn forward(&self) -> String {
        let Request { line, body, server } = self;
        let (mut stream, mut response) = (TcpStream::connect(server).unwrap(), String::new());
        write!(stream, "{line} HTTP/1.0\r\nContent-Length: {}\r\n\r\n{body}", body.len()).unwrap();
        // The test may have ended, and its server with it.
        drop(stream.read_to_string(&mut response));
        response
    }
}

/// Builds a response that replaces the server's.
pub(crate) fn response(status: u16, text: &str) -> String {
    format!("HTTP/1.0 {status} Refused\r\n\r\n{text}")
}

/// Listens until the tests end, and takes one request on each connection.
pub(crate) struct Relay {
    pub(crate) endpoint: String,
}

impl Relay {
    pub(crate) fn to(server: &ConsulServer, answer: impl Fn(Request) -> String + Send + Sync + 'static) -> Relay {
        let (listener, answer) = (TcpListener::bind("127.0.0.1:0").unwrap(), Arc::new(answer));
        let (endpoint, server) = (listener.local_addr().unwrap().to_string(), server.endpoint());
        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let (answer, server) = (answer.clone(), server.clone());
                std::thread::spawn(move || {
                    let request = read(&stream, server)?;
                    stream.write_all(answer(request).as_bytes()).ok()
                });
            }
        });
        Relay { endpoint }
    }
}

fn read(stream: &TcpStream, server: String) -> Option<Request> {
    let mut reader = BufReader::new(stream);
    let head: Vec<_> = (&mut reader).lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
    let length = head.iter().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    let mut body = String::new();
    reader.take(length.unwrap_or(0)).read_to_string(&mut body).ok()?;
    Some(Request { line: head.first()?.rsplit_once(' ')?.0.to_owned(), body, server })
}
