//! Client memory per held lock.

use std::time::Duration;

use crate::contender::Reason;
use crate::field::Field;
use crate::store::LEASEHOLD;
use crate::turns::{Outcome, Turn};

const LOCKS: u32 = 10_000;
const TTL: Duration = Duration::from_secs(60);

pub(crate) fn run(field: &mut Field) -> Outcome {
    (LEASEHOLD, bytes_each(field).map(|bytes| vec![Turn::from([("bytes", bytes)])]))
}

fn bytes_each(field: &mut Field) -> Result<f64, Reason> {
    field.schedule.check_time()?;
    let mut contender = field.start(LEASEHOLD, TTL)?;
    let mut hold = |command: &str| {
        contender.tell(command)?;
        contender.answer("held", Duration::from_secs(20))?;
        contender.memory()
    };
    // The first lock opens connections and pages in code.
    let before = hold("hold 1 first")?;
    Ok((hold(&format!("hold {LOCKS} held"))? - before) / f64::from(LOCKS))
}
