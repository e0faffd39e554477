//! [`Resource`]: the counters that the locks protect.

use std::collections::HashMap;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;

use leasehold::fencing::Sequencer;
use leasehold::locking::LockName;
use leasehold::store::kit::locked;
use leasehold::{Error, Fence, Result};

use crate::journal::{Journal, WriteEntry};
use crate::time::now;

/// The protected resource: two counters per name, one fenced and one unfenced. A holder reads them and writes the next
/// values a moment later, so concurrent holders lose an update.
///
/// It listens on 127.0.0.1, and replies to each line:
///
/// | line | answer |
/// |---|---|
/// | `worker NUMBER` | `ok` |
/// | `read SEQUENCER` | the number without a fence, and that behind the fence, or `refused` |
/// | `write SEQUENCER NUMBER NUMBER` | `ok`, or `refused` if the fence refused the second |
#[derive(Debug)]
pub(crate) struct Resource {
    port: u16,
}

#[derive(Default)]
struct Counters {
    unfenced: u64,
    fenced: u64,
}

struct Shared {
    fence: Fence,
    counters: Mutex<HashMap<LockName, Counters>>,
    journal: Arc<Mutex<Journal>>,
}

impl Resource {
    /// Starts listening, and records writes in `journal`.
    pub(crate) fn start(journal: &Arc<Mutex<Journal>>) -> Result<Resource> {
        let failed = |error| Error::invalid_config(format!("cannot listen on 127.0.0.1: {error}"));
        let listener = TcpListener::bind(("127.0.0.1", 0)).map_err(failed)?;
        let port = listener.local_addr().map_err(failed)?.port();
        let (fence, counters) = (Fence::in_memory(), Mutex::default());
        let shared = Arc::new(Shared { fence, counters, journal: journal.clone() });
        // The thread runs until the process exits, because a worker may write at any time until it is killed.
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let shared = shared.clone();
                thread::spawn(move || shared.serve(&stream));
            }
        });
        Ok(Resource { port })
    }

    pub(crate) fn port(&self) -> u16 {
        self.port
    }
}

impl Shared {
    /// Serves one client until it disconnects or sends an invalid line.
    fn serve(&self, stream: &TcpStream) -> Option<()> {
        stream.set_nodelay(true).ok()?;
        let mut worker = 0;
        for line in BufReader::new(stream).lines() {
            let line = line.ok()?;
            let words: Vec<_> = line.split(' ').collect();
            let answer = match words[..] {
                ["worker", number] => {
                    worker = number.parse().ok()?;
                    "ok".to_owned()
                }
                ["read", sequencer] => self.read(&sequencer.parse().ok()?),
                ["write", sequencer, unfenced, fenced] => {
                    self.write(worker, &sequencer.parse().ok()?, unfenced.parse().ok()?, fenced.parse().ok()?)
                }
                _ => return None,
            };
            writeln!(&mut &*stream, "{answer}").ok()?;
        }
        None
    }

    fn read(&self, sequencer: &Sequencer) -> String {
        let pass = self.fence.enter_blocking(sequencer.name(), sequencer.token());
        let mut all = locked(&self.counters);
        let counters = all.entry(sequencer.name().clone()).or_default();
        match pass {
            Ok(_pass) => format!("{} {}", counters.unfenced, counters.fenced),
            Err(_) => format!("{} refused", counters.unfenced),
        }
    }

    fn write(&self, worker: usize, sequencer: &Sequencer, unfenced: u64, fenced: u64) -> String {
        // The pass is held across the check and the write.
        let pass = self.fence.enter_blocking(sequencer.name(), sequencer.token());
        let mut all = locked(&self.counters);
        let counters = all.entry(sequencer.name().clone()).or_default();
        let lost_update = unfenced != counters.unfenced + 1;
        counters.unfenced = unfenced;
        let was_admitted = pass.is_ok();
        let fence_failed = was_admitted && fenced != counters.fenced + 1;
        if was_admitted {
            counters.fenced = fenced;
        }
        let (name, token) = (sequencer.name().clone(), sequencer.token().number());
        let entry = WriteEntry { worker, name, token, at: now(), lost_update, was_admitted, fence_failed };
        locked(&self.journal).note_write(entry);
        if was_admitted { "ok".to_owned() } else { "refused".to_owned() }
    }
}
