//! What a lock costs on each store, beside the bare client of the same server and beside other locks.
//!
//! `cargo bench -p store-benches` measures all stores, and with `-- STORE …` some of
//! them. `scripts/compare.sh` does the same with the peers in other languages, and makes
//! `docs/reference/performance.md` of it. Every client works in a process of its own, by the orders of
//! `benches/peers/README.md`. Clients take turns, in both orders. Figures are printed and none is
//! asserted, since the machine may be busy.
//!
//! | file | content |
//! |---|---|
//! | `options.rs` | what shall be measured |
//! | `store.rs` | the stores, and the clients that are measured on each |
//! | `part.rs`, `load.rs`, `held.rs`, `crash.rs` | what is measured |
//! | `field.rs`, `contender.rs` | the processes that do it |
//! | `worker.rs`, `clients/` | such a process, for the clients in Rust |
//! | `processors.rs` | which processors the servers have, and which the clients |
//! | `results.rs` | the figures |
//! | `sharing.rs` | what several holders of a name wait for, on every store |

mod clients;
mod contender;
mod crash;
mod field;
mod held;
mod load;
mod options;
mod part;
mod processors;
mod results;
mod sharing;
mod store;
mod worker;

use std::process::ExitCode;
use std::time::Instant;

use self::field::Field;
use self::options::Options;
use self::results::Results;

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let done = match arguments.split_first() {
        Some((first, rest)) if first == "worker" => runtime().block_on(clients::work(rest)),
        Some((first, rest)) if first == "leader" => runtime().block_on(sharing::lead(rest)),
        // `cargo test` runs benchmarks too, and shall not wait for their figures.
        _ if !arguments.iter().any(|argument| argument == "--bench") => Ok(()),
        _ => Options::parse(&arguments).map_err(Into::into).and_then(|options| measure(&options)),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

fn measure(options: &Options) -> worker::Result<()> {
    processors::divide()?;
    let started = Instant::now();
    let mut results = options.data.as_deref().map_or_else(|| Ok(Results::default()), Results::read)?;
    for store in &options.stores {
        println!("{}", store.name);
        let mut field = Field::new(store);
        let clients: Vec<_> = store.clients.iter().copied().filter(|client| options.peers || !client.is_peer).collect();
        for part in options.parts.iter().filter(|part| store.crash_ttl.is_some() || !part.needs_processes) {
            println!("  {} ({:.0} s)", part.name, started.elapsed().as_secs_f64());
            let outcomes = part.run(&mut field, &clients, options.is_trial);
            results.add(store.name, part.name, outcomes, &field.versions)?;
        }
    }
    if options.sharing {
        println!("sharing");
        runtime().block_on(sharing::run());
    }
    println!("measured in {:.0} s", started.elapsed().as_secs_f64());
    Ok(())
}

fn runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_multi_thread().enable_all().build().expect("a runtime")
}
