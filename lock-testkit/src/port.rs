//! [`free_port`]: a private port for a server.

use std::hash::{BuildHasher, RandomState};
use std::net::{TcpListener, UdpSocket};
use std::ops::Range;
use std::sync::{Mutex, PoisonError};

/// Ports of servers. They are below the ephemeral ports: an outgoing connection could otherwise
/// take a server's port before the server binds it or while the server is down, and a client could
/// even connect to itself.
const PORT_RANGE: Range<u16> = 10_000..32_000;

/// Number of ports that a process takes at a time.
const BLOCK_SIZE: u16 = 100;

/// The ports of one process. A free port alone could go to two processes, since a server binds it
/// later.
struct Ports {
    left: Range<u16>,
    /// The first port of each block, bound until the process ends: the block is taken.
    taken: Vec<UdpSocket>,
}

static PORTS: Mutex<Ports> = Mutex::new(Ports::new());

/// A port of 127.0.0.1 that has no listener and that no other test gets, of whatever process.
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
            let block = u16::try_from(RandomState::new().hash_one(()) % blocks).expect("it is less than their number");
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
    fn two_processes_get_no_port_in_common() {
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
