//! [`Relay`]: holds back one gRPC call, while the other calls of its connection go on.
//!
//! A `Proxy` holds whole connections, and passes on the cancellation of a call. So it cannot deliver a request after
//! its client has moved on, as a member does that was paused during a failover.

use std::collections::{HashMap, VecDeque};
use std::io;
use std::sync::{Arc, Mutex};

use lock_testkit::bounded;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, mpsc, oneshot};

// The sizes, frame types, flags and error codes of HTTP/2.
const PREFACE_BYTES: usize = 24;
const HEADER_BYTES: usize = 9;
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const GOAWAY: u8 = 7;
const END_STREAM: u8 = 1;
const CANCEL: u32 = 8;

/// Forwards connections to one member, until the test's runtime ends.
pub(crate) struct Relay {
    pub(crate) endpoint: String,
    trap: Arc<Mutex<Option<Trap>>>,
}

/// The call that is to be held.
struct Trap {
    markers: VecDeque<Vec<u8>>,
    caught: oneshot::Sender<HeldCall>,
}

impl Relay {
    pub(crate) async fn to(member: &str) -> Relay {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let relay = Relay { endpoint: listener.local_addr().unwrap().to_string(), trap: Arc::default() };
        let member = member.to_owned();
        let trap = relay.trap.clone();
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                tokio::spawn(serve(client, member.clone(), trap.clone()));
            }
        });
        relay
    }

    /// Polls `caller` until a request contains `marker`, and holds that request. Pass the caller by reference to
    /// continue it later, or by value to drop it.
    pub(crate) async fn hold(&self, marker: impl AsRef<[u8]>, caller: impl Future) -> HeldCall {
        self.hold_last(&[marker], caller).await
    }

    /// Like [`hold`](Relay::hold), but first lets one request pass for each marker before the last.
    pub(crate) async fn hold_last(&self, markers: &[impl AsRef<[u8]>], caller: impl Future) -> HeldCall {
        let call = self.try_hold(markers, caller).await;
        call.unwrap_or_else(|_| panic!("the caller finished without the call that was to be held"))
    }

    /// Like [`hold_last`](Relay::hold_last), but returns the output of a caller that finishes first.
    pub(crate) async fn try_hold<F: Future>(
        &self,
        markers: &[impl AsRef<[u8]>],
        caller: F,
    ) -> Result<HeldCall, F::Output> {
        let (caught, call) = oneshot::channel();
        let markers = markers.iter().map(|marker| marker.as_ref().to_vec()).collect();
        *self.trap.lock().unwrap() = Some(Trap { markers, caught });
        tokio::select! {
            call = bounded("the call to hold", call) => Ok(call.unwrap()),
            output = caller => Err(output),
        }
    }
}

/// The marker of a request whose only field is this number: the TTL of a new lease, or the lease of a keepalive.
pub(crate) fn number_marker(mut number: u64) -> Vec<u8> {
    // Protobuf's tag of field 1, and then seven bits in each byte.
    let mut marker = vec![0x08];
    while number >= 0x80 {
        marker.push(number as u8 | 0x80);
        number >>= 7;
    }
    marker.push(number as u8);
    marker
}

/// A request that has not reached the member. Dropping it loses the request.
pub(crate) struct HeldCall {
    request: Frame,
    connection: Arc<Connection>,
    answered: Arc<Notify>,
}

impl HeldCall {
    /// Ends the client's attempt with an unknown outcome, so that it sends another copy when it is next polled.
    pub(crate) fn fail(&self) {
        let payload = CANCEL.to_be_bytes().to_vec();
        let reset = Frame { kind: RST_STREAM, flags: 0, stream: self.request.stream, payload };
        self.connection.to_client.send(reset.encode()).unwrap();
    }

    /// Sends the request, and waits until the member has answered. A client that still waits gets the reply.
    pub(crate) async fn deliver(mut self) {
        self.request.flags |= END_STREAM;
        self.connection.to_member.send(self.request.encode()).unwrap();
        bounded("the reply to the held call", self.answered.notified()).await;
    }

    /// Sends the request, and loses its reply.
    pub(crate) async fn lose_reply(self) {
        self.fail();
        self.deliver().await;
    }
}

struct Connection {
    to_client: mpsc::UnboundedSender<Vec<u8>>,
    to_member: mpsc::UnboundedSender<Vec<u8>>,
    /// The streams of held calls, each with the notification of its reply.
    held: Mutex<HashMap<u32, Arc<Notify>>>,
}

async fn serve(client: TcpStream, member: String, trap: Arc<Mutex<Option<Trap>>>) -> io::Result<()> {
    let member = TcpStream::connect(member).await?;
    client.set_nodelay(true)?;
    member.set_nodelay(true)?;
    let (from_client, to_client) = client.into_split();
    let (from_member, to_member) = member.into_split();
    let to_client = start_writer(to_client);
    let to_member = start_writer(to_member);
    let connection = Arc::new(Connection { to_client, to_member, held: Mutex::default() });
    // The member's side stays open after the client has left, because a held call may still be delivered.
    let requests = tokio::spawn(forward_requests(from_client, connection.clone(), trap));
    let ended = forward_replies(from_member, &connection).await;
    requests.abort();
    ended
}

fn start_writer(mut socket: OwnedWriteHalf) -> mpsc::UnboundedSender<Vec<u8>> {
    let (sender, mut receiver) = mpsc::unbounded_channel::<Vec<u8>>();
    tokio::spawn(async move {
        while let Some(bytes) = receiver.recv().await {
            // The other end may have left.
            _ = socket.write_all(&bytes).await;
        }
    });
    sender
}

async fn forward_requests(
    mut client: OwnedReadHalf,
    connection: Arc<Connection>,
    trap: Arc<Mutex<Option<Trap>>>,
) -> io::Result<()> {
    let mut preface = vec![0; PREFACE_BYTES];
    client.read_exact(&mut preface).await?;
    _ = connection.to_member.send(preface);
    loop {
        let frame = Frame::read(&mut client).await?;
        let mut held = connection.held.lock().unwrap();
        // The member must not learn that the client has given up.
        if frame.kind == GOAWAY || held.contains_key(&frame.stream) {
            continue;
        }
        let sprung = trap.lock().unwrap().take_if(|trap| trap.advance(&frame));
        if let Some(trap) = sprung {
            let answered = held.entry(frame.stream).or_default().clone();
            _ = trap.caught.send(HeldCall { request: frame, connection: connection.clone(), answered });
        } else {
            _ = connection.to_member.send(frame.encode());
        }
    }
}

async fn forward_replies(mut member: OwnedReadHalf, connection: &Connection) -> io::Result<()> {
    loop {
        let frame = Frame::read(&mut member).await?;
        _ = connection.to_client.send(frame.encode());
        let ends_call = frame.kind == HEADERS && frame.flags & END_STREAM != 0;
        if ends_call && let Some(answered) = connection.held.lock().unwrap().get(&frame.stream) {
            answered.notify_one();
        }
    }
}

impl Trap {
    /// Removes the next marker if the frame contains it. Returns true if that was the last one.
    fn advance(&mut self, frame: &Frame) -> bool {
        let marker = &self.markers[0];
        if frame.kind == DATA && frame.payload.windows(marker.len()).any(|window| window == marker) {
            self.markers.pop_front();
        }
        self.markers.is_empty()
    }
}

/// An HTTP/2 frame. The requests of these tests fit into one.
struct Frame {
    kind: u8,
    flags: u8,
    stream: u32,
    payload: Vec<u8>,
}

impl Frame {
    async fn read(socket: &mut OwnedReadHalf) -> io::Result<Frame> {
        let mut header = [0; HEADER_BYTES];
        socket.read_exact(&mut header).await?;
        let [high, middle, low, kind, flags, stream @ ..] = header;
        let mut payload = vec![0; u32::from_be_bytes([0, high, middle, low]) as usize];
        socket.read_exact(&mut payload).await?;
        Ok(Frame { kind, flags, stream: u32::from_be_bytes(stream), payload })
    }

    fn encode(&self) -> Vec<u8> {
        let length = (self.payload.len() as u32).to_be_bytes();
        [&length[1..], &[self.kind, self.flags], &self.stream.to_be_bytes(), &self.payload].concat()
    }
}
