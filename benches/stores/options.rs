//! The command line.

use std::path::PathBuf;
use std::time::Duration;

use crate::idle;
use crate::store::{Part, STORES, Store};

/// The stores of a run with `--features`.
const FEATURE_STORES: &[&str] =
    &["postgres", "redis", "etcd", "zk", "mysql", "consul", "mongodb", "nats", "kubernetes", "sqlite"];

const BASELINE: &str = "LEASEHOLD_BENCH_BASELINE";
const USAGE: &str = "give --store STORE,..., --only PART,..., --idle, --features, --peers, --alone, --trial, \
    --minutes LIMIT or --data FILE";

/// What a run measures.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Subject {
    /// The plain lock, in the chosen parts.
    Rates,
    IdleCosts,
    Features,
}

pub(crate) struct Options {
    pub(crate) stores: Vec<&'static Store>,
    pub(crate) parts: Vec<Part>,
    pub(crate) subject: Subject,
    /// Whether to leave out every client but leasehold and its baseline.
    pub(crate) is_alone: bool,
    /// Whether to measure the peers that `benches/peers/build` has built.
    pub(crate) peers: bool,
    /// One turn with little warm-up, to show that everything works.
    pub(crate) is_trial: bool,
    /// No workload starts after this time, apart from the takeovers.
    pub(crate) time_limit: Duration,
    /// The file to write the figures to.
    pub(crate) data: Option<PathBuf>,
    /// Another build of this program, whose leasehold worker is measured as one more client.
    pub(crate) baseline: Option<PathBuf>,
}

impl Options {
    pub(crate) fn parse(arguments: &[String]) -> Result<Options, String> {
        let (mut stores, mut parts, mut data) = (Vec::new(), Vec::new(), None);
        let (mut peers, mut is_trial, mut time_limit) = (false, false, Duration::from_secs(60 * 60));
        let mut subject = Subject::Rates;
        let mut is_alone = false;
        let mut arguments = arguments.iter();
        while let Some(argument) = arguments.next() {
            let mut value = || arguments.next().ok_or_else(|| format!("{argument} needs a value"));
            match &**argument {
                "--bench" => {}
                "--idle" | "--features" if subject != Subject::Rates => {
                    return Err("--idle and --features are separate runs; give only one".to_owned());
                }
                "--idle" => subject = Subject::IdleCosts,
                "--features" => subject = Subject::Features,
                "--alone" => is_alone = true,
                "--peers" => peers = true,
                "--trial" => is_trial = true,
                "--minutes" => time_limit = minutes(value()?)?,
                "--data" => data = Some(value()?.into()),
                "--only" => parts.extend(value()?.split(',')),
                "--store" => stores.extend(value()?.split(',')),
                option if option.starts_with('-') => return Err(format!("unknown option {option}; {USAGE}")),
                store => stores.push(store),
            }
        }
        let baseline = std::env::var_os(BASELINE).filter(|path| !path.is_empty()).map(PathBuf::from);
        if let Some(path) = baseline.as_ref().filter(|path| !path.is_file()) {
            return Err(format!(
                "{BASELINE} is {path:?}, which is not a file; give the absolute path of an executable"
            ));
        }
        let known_stores = match subject {
            Subject::Rates => STORES.iter().collect(),
            Subject::IdleCosts => idle::STORES.iter().collect(),
            Subject::Features => STORES.iter().filter(|store| FEATURE_STORES.contains(&store.name)).collect(),
        };
        let stores = chosen(known_stores, &stores, |store| store.name)?;
        let parts = chosen(Part::ALL.to_vec(), &parts, |part| part.name())?;
        Ok(Options { stores, parts, subject, is_alone, peers, is_trial, time_limit, data, baseline })
    }
}

fn minutes(text: &str) -> Result<Duration, String> {
    let limit = text.parse().ok().and_then(|minutes: f64| Duration::try_from_secs_f64(minutes * 60.0).ok());
    limit.ok_or_else(|| format!("--minutes is {text:?}; give a number such as 30"))
}

/// The items with these names, or all if there are no names.
fn chosen<T>(all: Vec<T>, names: &[&str], name: impl Fn(&T) -> &str) -> Result<Vec<T>, String> {
    let known = || all.iter().map(&name).collect::<Vec<_>>().join(", ");
    match names.iter().find(|wanted| all.iter().all(|one| name(one) != **wanted)) {
        Some(unknown) => Err(format!("unknown name \"{unknown}\"; choose from {}", known())),
        None => Ok(all.into_iter().filter(|one| names.is_empty() || names.contains(&name(one))).collect()),
    }
}
