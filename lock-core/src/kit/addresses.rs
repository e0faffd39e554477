//! Connecting to a host name that has several addresses.
//!
//! Most clients try one address after another, so a silent one uses up the time of the others. That is ordinary on
//! Windows, where `localhost` is `::1` first, and a closed port is reported only after two seconds. Dividing the timeout,
//! as `hyper-util` does, would fail on a distant server, so the attempts overlap instead.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;

/// How long an address has to itself. Most round trips are shorter, so a healthy server gets only one connection.
const HEAD_START: Duration = Duration::from_millis(250);

/// Connects to the first address of `server` (`host:port`) that accepts. Each address has the whole `limit`.
///
/// # Errors
///
/// That of the lookup, or of the last address.
pub fn connect_tcp(server: String, limit: Duration) -> BoxFuture<'static, io::Result<TcpStream>> {
    Box::pin(async move {
        let addresses = look_up(&server).await?;
        let attempt = |address| async move {
            let connected = timeout(limit, TcpStream::connect(address)).await;
            let late = |_| io::Error::new(io::ErrorKind::TimedOut, format!("connecting timed out after {limit:?}"));
            connected.map_err(late)?
        };
        let connected = first_success(addresses, HEAD_START, limit, attempt).await;
        connected.map_err(|mut failures| failures.pop().expect("BUG: a lookup finds an address"))
    })
}

/// Returns the addresses of `server` (`host:port`), in the order in which to try them.
///
/// # Errors
///
/// If the lookup fails or finds nothing.
pub async fn look_up(server: &str) -> io::Result<Vec<SocketAddr>> {
    let mut addresses = Vec::new();
    for address in lookup_host(server).await? {
        // A hosts file can list an address twice.
        if !addresses.contains(&address) {
            addresses.push(address);
        }
    }
    if addresses.is_empty() {
        return Err(io::Error::new(io::ErrorKind::NotFound, "the host name has no address"));
    }
    put_other_family_second(&mut addresses);
    Ok(addresses)
}

/// On a network with broken IPv6, all addresses of that family are silent together.
fn put_other_family_second(addresses: &mut [SocketAddr]) {
    let [first, rest @ ..] = addresses else { return };
    if let Some(position) = rest.iter().position(|address| address.is_ipv4() != first.is_ipv4()) {
        rest[..=position].rotate_right(1);
    }
}

/// Runs `attempt` at each address until one succeeds, and then drops the other attempts.
///
/// The next attempt starts after `head_start`, or as soon as one fails. The head start shrinks if necessary, so that all
/// attempts start in the first half of `limit`. Enforcing that limit is left to the caller.
///
/// # Errors
///
/// Those of all attempts, in the order of the addresses.
pub async fn first_success<T, E, F: Future<Output = Result<T, E>>>(
    addresses: Vec<SocketAddr>,
    head_start: Duration,
    limit: Duration,
    attempt: impl Fn(SocketAddr) -> F,
) -> Result<T, Vec<E>> {
    let later_attempts = u32::try_from(addresses.len().saturating_sub(1)).unwrap_or(u32::MAX);
    let head_start = head_start.min(limit / 2 / later_attempts.max(1));
    let mut failures: Vec<Option<E>> = addresses.iter().map(|_| None).collect();
    let mut untried = addresses.into_iter().enumerate();
    let mut running = FuturesUnordered::new();
    loop {
        if let Some((position, address)) = untried.next() {
            let outcome = attempt(address);
            running.push(async move { (position, outcome.await) });
        }
        let ended = tokio::select! {
            biased;
            ended = running.next() => ended,
            () = tokio::time::sleep(head_start), if untried.len() > 0 => continue,
        };
        match ended {
            Some((_, Ok(success))) => return Ok(success),
            Some((position, Err(failure))) => failures[position] = Some(failure),
            None => return Err(failures.into_iter().flatten().collect()),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use tokio::time::{Instant, sleep};

    use super::*;

    const LIMIT: Duration = Duration::from_secs(2);
    /// How an attempt ends, and after how many milliseconds.
    type Answer = Result<u64, u64>;
    const SILENT: Answer = Err(2_000);

    /// Returns the outcome, and the milliseconds at which the attempts started.
    async fn race(answers: &[Answer]) -> (Result<u64, Vec<u64>>, Vec<u128>) {
        let began = Instant::now();
        let starts = RefCell::new(Vec::new());
        let addresses = (0..).take(answers.len()).map(|port| SocketAddr::from(([127, 0, 0, 1], port))).collect();
        let attempt = |address: SocketAddr| {
            starts.borrow_mut().push(began.elapsed().as_millis());
            let answer = answers[usize::from(address.port())];
            async move {
                let (Ok(millis) | Err(millis)) = answer;
                sleep(Duration::from_millis(millis)).await;
                answer
            }
        };
        let outcome = first_success(addresses, HEAD_START, LIMIT, attempt).await;
        (outcome, starts.take())
    }

    #[tokio::test(start_paused = true)]
    async fn prompt_first_address_gets_the_only_attempt() {
        assert_eq!(race(&[Ok(200), Ok(1)]).await, (Ok(200), vec![0]));
    }

    #[tokio::test(start_paused = true)]
    async fn next_address_follows_the_head_start_or_a_failure() {
        assert_eq!(race(&[SILENT, Err(10), Ok(1)]).await, (Ok(1), vec![0, 250, 260]));
    }

    #[tokio::test(start_paused = true)]
    async fn slow_address_keeps_its_time() {
        assert_eq!(race(&[Ok(1_900), Err(1), SILENT]).await.0, Ok(1_900));
    }

    #[tokio::test(start_paused = true)]
    async fn last_of_many_addresses_has_half_of_the_limit() {
        let (outcome, starts) = race(&[&[SILENT; 20][..], &[Ok(1)]].concat()).await;
        assert_eq!((outcome, starts[20]), (Ok(1), 1_000));
    }

    #[tokio::test(start_paused = true)]
    async fn failures_keep_the_order_of_the_addresses() {
        assert_eq!(race(&[SILENT, Err(1)]).await.0, Err(vec![2_000, 1]));
    }

    #[test]
    fn other_family_is_tried_second() {
        let mut addresses = ["[::1]:1", "[::1]:2", "127.0.0.1:3", "127.0.0.1:4"].map(|text| text.parse().unwrap());
        put_other_family_second(&mut addresses);
        assert_eq!(addresses.map(|address| address.port()), [1, 3, 2, 4]);
    }
}
