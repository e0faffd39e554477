//! Reads the guide's tables and its example.

pub(crate) const PAGE: &str = include_str!("../../../../docs/guides/replacing-your-lock.md");

/// Another client's lock, and the leasehold lock beside it.
pub(crate) struct Row {
    pub(crate) client: String,
    pub(crate) lock: String,
    pub(crate) url: String,
    /// The arguments of `leasehold run`, which end with the name.
    pub(crate) arguments: String,
    pub(crate) outcome: Outcome,
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Outcome {
    BothWait,
    OnlyLeaseholdWaits,
    NeitherWaits,
    WrongType,
}

impl Row {
    fn parse(line: &str) -> Row {
        let line = line.replace('`', "");
        let mut cells = line.trim_matches('|').split('|').map(str::trim);
        let [client, lock, url, arguments] = std::array::from_fn(|_| cells.next().unwrap().to_owned());
        let outcome = match cells.next() {
            None => Outcome::BothWait,
            Some(text) if text.starts_with("Only leasehold waits") => Outcome::OnlyLeaseholdWaits,
            Some(text) if text.starts_with("Neither waits") => Outcome::NeitherWaits,
            Some(text) if text.contains("WRONGTYPE") => Outcome::WrongType,
            Some(text) => panic!("unknown result: {text}"),
        };
        Row { client, lock, url, arguments, outcome }
    }

    pub(crate) fn scheme(&self) -> &str {
        self.url.split(':').next().unwrap()
    }

    /// The options and the lock name.
    pub(crate) fn split_arguments(&self) -> (&str, &str) {
        let arguments = self.arguments.trim_start_matches("-- ");
        arguments.rsplit_once(' ').unwrap_or(("", arguments))
    }
}

pub(crate) fn rows() -> Vec<Row> {
    let tables: Vec<_> = PAGE.split("\n\n").filter(|block| block.starts_with("| Your client |")).collect();
    assert_eq!(tables.len(), 2, "the guide's tables have changed");
    tables.iter().flat_map(|table| table.lines().skip(2)).map(Row::parse).collect()
}

/// The order in which a host takes both locks.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Order {
    LeaseholdFirst,
    OldLockFirst,
}

/// The order in the guide's command line with both locks.
pub(crate) fn order() -> Order {
    let has_both = |line: &&str| line.contains("etcdctl lock ") && line.contains("leasehold --store ");
    let line = PAGE.lines().find(has_both).expect("the guide's example has changed");
    if line.starts_with("leasehold ") { Order::LeaseholdFirst } else { Order::OldLockFirst }
}
