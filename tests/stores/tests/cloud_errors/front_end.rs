//! [`FrontEnd`]: an HTTP proxy on loopback that can answer with errors.

use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex};
use std::thread;

/// A server on loopback.
#[derive(Clone)]
pub(crate) struct Upstream {
    pub(crate) port: u16,
    /// Its CA, if it needs TLS.
    pub(crate) ca: Option<PathBuf>,
    /// A bearer token that the front end adds, because a client sends none without TLS.
    pub(crate) token: Option<String>,
}

pub(crate) struct FrontEnd {
    pub(crate) port: u16,
    plan: Arc<Mutex<Plan>>,
}

#[derive(Default)]
struct Plan {
    status: u16,
    /// How many more reads and writes fail.
    failures: [usize; 2],
    injected: usize,
}

impl FrontEnd {
    pub(crate) fn start(upstream: Upstream) -> FrontEnd {
        let (listener, plan) = (TcpListener::bind("127.0.0.1:0").unwrap(), Arc::<Mutex<Plan>>::default());
        let front_end = FrontEnd { port: listener.local_addr().unwrap().port(), plan: plan.clone() };
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let (upstream, plan) = (upstream.clone(), plan.clone());
                thread::spawn(move || serve(client, &upstream, &plan));
            }
        });
        front_end
    }

    /// Answers the next `count` reads, and as many writes, with this status.
    pub(crate) fn fail(&self, status: u16, count: usize) {
        *self.plan.lock().unwrap() = Plan { status, failures: [count; 2], injected: 0 };
    }

    /// Forwards everything again, and returns the number of errors since [`fail`](FrontEnd::fail).
    pub(crate) fn recover(&self) -> usize {
        std::mem::take(&mut *self.plan.lock().unwrap()).injected
    }
}

/// Serves one request.
fn serve(mut client: TcpStream, upstream: &Upstream, plan: &Mutex<Plan>) -> io::Result<()> {
    let mut reader = BufReader::new(&client);
    let mut head: Vec<_> = (&mut reader).lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
    let Some(is_write) = head.first().map(|line| !line.starts_with("GET ")) else { return Ok(()) };
    let length = head.iter().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok()).unwrap_or(0);
    if let Some(token) = &upstream.token {
        head.push(format!("authorization: Bearer {token}"));
    }
    let mut request = (head.join("\r\n") + "\r\nconnection: close\r\n\r\n").into_bytes();
    reader.take(length).read_to_end(&mut request)?;
    if let Some(status) = next_failure(plan, is_write) {
        let retry_after = if status == 429 { "retry-after: 1\r\n" } else { "" };
        let reply =
            format!("HTTP/1.1 {status} Injected\r\n{retry_after}content-length: 0\r\nconnection: close\r\n\r\n");
        return client.write_all(reply.as_bytes());
    }
    let Some(ca) = &upstream.ca else {
        let mut server = TcpStream::connect(("127.0.0.1", upstream.port))?;
        server.write_all(&request)?;
        return io::copy(&mut server, &mut client).map(drop);
    };
    let mut tls = Command::new("openssl");
    tls.args(["s_client", "-quiet", "-verify_return_error", "-connect", &format!("127.0.0.1:{}", upstream.port)]);
    let mut tls =
        tls.arg("-CAfile").arg(ca).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn()?;
    let (mut input, mut output) = (tls.stdin.take().unwrap(), tls.stdout.take().unwrap());
    let copied = input.write_all(&request).and_then(|()| io::copy(&mut output, &mut client));
    tls.kill()?;
    tls.wait()?;
    copied.map(drop)
}

fn next_failure(plan: &Mutex<Plan>, is_write: bool) -> Option<u16> {
    let mut plan = plan.lock().unwrap();
    let left = &mut plan.failures[usize::from(is_write)];
    *left = left.checked_sub(1)?;
    plan.injected += 1;
    Some(plan.status)
}
