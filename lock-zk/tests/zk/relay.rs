//! [`Relay`]: a proxy that stops a call between any two of its requests.
//!
//! The client pipelines requests, so a proxy that sees only bytes cannot separate them. The relay reads ZooKeeper's
//! frames, and forwards a request only after the previous one on its connection was answered.

use std::io;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Instant;

use lock_core::Result;
use lock_core::kit::locked;
use lock_testkit::bounded;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::OwnedReadHalf;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, oneshot};

/// The byte offsets in a frame, which starts with its length.
const ID_OFFSET: usize = 4;
const OPERATION_OFFSET: usize = 8;
/// The ID of a watch event, which answers no request.
const EVENT_ID: i32 = -1;

/// It runs until the test's runtime ends.
pub(crate) struct Relay {
    port: u16,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    breakpoint: Option<Breakpoint>,
    exchanges: Vec<Exchange>,
}

struct Breakpoint {
    /// Only requests of this kind count, or all steps if it is `None`.
    kind: Option<Kind>,
    /// The number of requests that still pass.
    left: usize,
    reached: oneshot::Sender<PausedRequest>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Handshake,
    /// A request that the client sends by itself, at any time. It is not a step of a call.
    Background,
    Read,
    Delete,
    /// Any write other than a single deletion.
    Write,
}

/// An answered request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Exchange {
    pub(crate) kind: Kind,
    pub(crate) received: Instant,
    pub(crate) answered: Instant,
}

/// What is lost when the connection closes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Loss {
    Request,
    Reply,
}

/// A request that has not reached the server. Dropping this forwards it.
pub(crate) struct PausedRequest(oneshot::Sender<Loss>);

impl PausedRequest {
    /// Closes the connection.
    pub(crate) fn lose(self, loss: Loss) {
        self.0.send(loss).unwrap();
    }
}

impl Relay {
    pub(crate) async fn to(server_port: u16) -> Relay {
        let listener = TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
        let relay = Relay { port: listener.local_addr().unwrap().port(), state: Arc::default() };
        let state = relay.state.clone();
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                tokio::spawn(serve(client, server_port, state.clone()));
            }
        });
        relay
    }

    pub(crate) fn endpoints(&self) -> Vec<String> {
        vec![format!("127.0.0.1:{}", self.port)]
    }

    pub(crate) fn exchanges(&self) -> Vec<Exchange> {
        locked(&self.state).exchanges.clone()
    }

    /// Lets `step` requests pass, counted from now, and polls `call` until it sends the next. Returns `None` if the
    /// call succeeds before that.
    pub(crate) fn pause_at<T>(
        &self,
        step: usize,
        call: impl Future<Output = Result<T>>,
    ) -> impl Future<Output = Option<PausedRequest>> {
        run_until(self.set_breakpoint(None, step), call)
    }

    /// Polls `call` until it sends a request of this kind.
    pub(crate) async fn pause_before<T>(&self, kind: Kind, call: impl Future<Output = Result<T>>) -> PausedRequest {
        let paused = run_until(self.set_breakpoint(Some(kind), 0), call).await;
        paused.unwrap_or_else(|| panic!("the call sent no request of the kind {kind:?}"))
    }

    /// Runs `meanwhile` after `step` requests of `call`, and returns both outputs. Returns `None` if the call has no
    /// further request.
    pub(crate) async fn interrupt<T, U>(
        &self,
        step: usize,
        call: impl Future<Output = Result<T>>,
        meanwhile: impl Future<Output = U>,
    ) -> Option<(Result<T>, U)> {
        let mut call = pin!(call);
        let paused = self.pause_at(step, &mut call).await;
        assert!(paused.is_some() || step > 0, "the call sent no request");
        let paused = paused?;
        let output = meanwhile.await;
        drop(paused);
        Some((bounded("the interrupted call", call).await, output))
    }

    /// Closes the connection after `step` requests of `call`, and returns its result. Returns `None` if the call has no
    /// further request.
    pub(crate) async fn disconnect<T>(
        &self,
        step: usize,
        loss: Loss,
        call: impl Future<Output = Result<T>>,
    ) -> Option<Result<T>> {
        let mut call = pin!(call);
        let paused = self.pause_at(step, &mut call).await;
        assert!(paused.is_some() || step > 0, "the call sent no request");
        paused?.lose(loss);
        Some(bounded("the disconnected call", call).await)
    }

    fn set_breakpoint(&self, kind: Option<Kind>, left: usize) -> oneshot::Receiver<PausedRequest> {
        let (reached, paused) = oneshot::channel();
        locked(&self.state).breakpoint = Some(Breakpoint { kind, left, reached });
        paused
    }
}

async fn run_until<T>(
    paused: oneshot::Receiver<PausedRequest>,
    call: impl Future<Output = Result<T>>,
) -> Option<PausedRequest> {
    tokio::select! {
        paused = paused => Some(paused.unwrap()),
        result = bounded("the call's next request", call) => {
            result.unwrap();
            None
        }
    }
}

impl State {
    /// Counts a request, and hands it to the test if it is at the breakpoint. Otherwise it is forwarded.
    fn count(&mut self, kind: Kind, request: PausedRequest) {
        let is_step = !matches!(kind, Kind::Handshake | Kind::Background);
        let counts = |breakpoint: &mut Breakpoint| breakpoint.kind.map_or(is_step, |awaited| awaited == kind);
        let Some(breakpoint) = self.breakpoint.take_if(counts) else { return };
        if breakpoint.left > 0 {
            self.breakpoint = Some(Breakpoint { left: breakpoint.left - 1, ..breakpoint });
        } else {
            // The test no longer waits if its call has ended.
            _ = breakpoint.reached.send(request);
        }
    }
}

/// Serves one connection until either end closes it, or the test loses a message.
async fn serve(client: TcpStream, server_port: u16, state: Arc<Mutex<State>>) -> io::Result<()> {
    let server = TcpStream::connect(("127.0.0.1", server_port)).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let (from_client, mut to_client) = client.into_split();
    let (from_server, mut to_server) = server.into_split();
    let mut requests = frames(from_client);
    let mut replies = frames(from_server);
    let mut has_session = false;
    loop {
        let request = tokio::select! {
            request = requests.recv() => request.ok_or(io::ErrorKind::UnexpectedEof)?,
            event = replies.recv() => {
                to_client.write_all(&event.ok_or(io::ErrorKind::UnexpectedEof)?).await?;
                continue;
            }
        };
        let received = Instant::now();
        let kind = if has_session { kind_of(&request) } else { Kind::Handshake };
        has_session = true;

        let (sender, loss) = oneshot::channel();
        locked(&state).count(kind, PausedRequest(sender));
        let loss = loss.await.ok();
        if loss == Some(Loss::Request) {
            return Ok(());
        }
        to_server.write_all(&request).await?;
        let reply = loop {
            let frame = replies.recv().await.ok_or(io::ErrorKind::UnexpectedEof)?;
            if number_at(&frame, ID_OFFSET) != EVENT_ID {
                break frame;
            }
            to_client.write_all(&frame).await?;
        };
        if loss == Some(Loss::Reply) {
            return Ok(());
        }
        locked(&state).exchanges.push(Exchange { kind, received, answered: Instant::now() });
        to_client.write_all(&reply).await?;
    }
}

/// Reads frames in a task, because a read that `select!` cancels would lose a part of one.
fn frames(mut stream: OwnedReadHalf) -> mpsc::UnboundedReceiver<Vec<u8>> {
    let (sender, receiver) = mpsc::unbounded_channel();
    tokio::spawn(async move {
        while let Ok(length) = stream.read_u32().await {
            let mut frame = length.to_be_bytes().to_vec();
            frame.resize(ID_OFFSET + length as usize, 0);
            if stream.read_exact(&mut frame[ID_OFFSET..]).await.is_err() || sender.send(frame).is_err() {
                return;
            }
        }
    });
    receiver
}

fn kind_of(request: &[u8]) -> Kind {
    match number_at(request, OPERATION_OFFSET) {
        // closeSession, ping, removeWatches, setWatches and setWatches2
        -11 | 11 | 18 | 101 | 105 => Kind::Background,
        2 => Kind::Delete,
        // create, setData, multi, create2 and createContainer
        1 | 5 | 14 | 15 | 19 => Kind::Write,
        _ => Kind::Read,
    }
}

fn number_at(frame: &[u8], offset: usize) -> i32 {
    i32::from_be_bytes(*frame[offset..].first_chunk().unwrap())
}
