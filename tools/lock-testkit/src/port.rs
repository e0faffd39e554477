//! [`free_port`]: a private port for a server.

use std::hash::{BuildHasher, RandomState};
use std::net::{TcpListener, UdpSocket};
use std::ops::Range;
use std::sync::{Mutex, PoisonError};

/// Server ports are below the ephemeral range. Otherwise an outgoing connection could take a server's port while the
/// server is down or starting, and a client could even connect to itself.
const PORT_RANGE: Range<u16> = 10_000..32_000;

/// The number of ports that a process reserves at a time.
const BLOCK_SIZE: u16 = 100;

/// The ports reserved by one process. Without a reservation, two processes could pick the same free port before either
/// server binds it.
struct Ports {
    left: Range<u16>,
    /// A block is reserved by keeping its first port bound until the process exits.
    taken: Vec<UdpSocket>,
}

static PORTS: Mutex<Ports> = Mutex::new(Ports::new());

/// Returns an unused port on 127.0.0.1 that no other test gets, in any process.
///
/// # Panics
///
/// If there is none left.
pub fn free_port() -> u16 {
    PORTS.lock().unwrap_or_else(PoisonError::into_inner).next()
}

impl Ports {
    const fn new() -> Ports {
        Ports { left: 0..0, taken: Vec::new() }
    }

    fn next(&mut self) -> u16 {
        loop {
            match self.left.next() {
                Some(port) if TcpListener::bind(("127.0.0.1", port)).is_ok() => return port,
                Some(_) => {}
                None => self.take_block(),
            }
        }
    }

    fn take_block(&mut self) {
        for _ in 0..1_000 {
            // Random, so that a port is not used again as soon as its server has ended.
            let blocks = PORT_RANGE.len() as u64 / u64::from(BLOCK_SIZE);
            let block =
                u16::try_from(RandomState::new().hash_one(()) % blocks).expect("the index is below the block count");
            let first = PORT_RANGE.start + block * BLOCK_SIZE;
            if let Ok(mark) = UdpSocket::bind(("127.0.0.1", first)) {
                self.taken.push(mark);
                self.left = first + 1..first + BLOCK_SIZE;
                return;
            }
        }
        panic!("no free ports on 127.0.0.1 in 1,000 tries")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn processes_reserve_disjoint_blocks() {
        let mut processes = [Ports::new(), Ports::new()];
        let mut blocks: Vec<u16> = Vec::new();
        for _ in 0..30 {
            for ports in &mut processes {
                ports.take_block();
                blocks.push(ports.left.start);
            }
        }
        blocks.sort_unstable();
        assert!(blocks.is_sorted_by(|a, b| a < b), "a block was taken twice: {blocks:?}");
    }
}
