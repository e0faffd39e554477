//! `leasehold list`: lists the names that are held.

use std::io::{self, IsTerminal as _};
use std::time::Duration;

use leasehold::{HeldBy, LockName};
use serde_json::Value;

use super::holders;
use crate::cli::{List, StoreArgs};
use crate::failure::Failure;
use crate::{output, store};

const HEADER: [&str; 6] = ["NAME", "SHARE", "HOLDER", "SINCE", "ENDS IN", "TOKEN"];

/// Lists the holders of all names, or of those with a prefix, in the byte order of the names.
pub(crate) async fn run(args: List, store_args: &StoreArgs) -> Result<(), Failure> {
    let mut held = holders::list(&super::locks(store_args).await?).await?;
    held.retain(|(name, _)| name.as_str().starts_with(&args.prefix));
    if args.json {
        let all = held.iter().map(|(name, by)| output::json_of(name, Some(by)));
        return output::print(&Value::Array(all.collect()).to_string());
    }
    let rows: Vec<_> = held.iter().map(|(name, by)| row(name, by)).collect();
    match io::stdout().is_terminal() {
        true if rows.is_empty() => {
            let matching = if args.prefix.is_empty() { "" } else { " with this prefix" };
            let store = store::describe(&store::chosen(store_args)?);
            output::print_notice(&format!("no lock{matching} is held in {store}"));
            Ok(())
        }
        true => output::print(&output::table(&with_header(rows))),
        false => rows.iter().try_for_each(|row| output::print(&row.join("\t"))),
    }
}

/// One holder: name, share, who it is, since when, for how much longer, token.
fn row(name: &LockName, by: &HeldBy) -> Vec<String> {
    let time = |time: Option<Duration>| time.map(output::format_duration).unwrap_or_default();
    let who = match by.vacant {
        true => "nobody: it stays blocked".to_owned(),
        false => {
            // The times have columns of their own.
            let mut by = by.clone();
            by.held_for = None;
            by.to_string()
        }
    };
    let token = by.token.as_ref().map(|token| token.number().to_string()).unwrap_or_default();
    let since = by.held_for.filter(|_| !by.vacant);
    [name.to_string(), by.share.to_string(), who, time(since), time(by.remaining), token]
        .map(|cell| output::escape(&cell))
        .to_vec()
}

fn with_header(rows: Vec<Vec<String>>) -> Vec<Vec<String>> {
    let header = HEADER.map(str::to_owned).to_vec();
    std::iter::once(header).chain(rows).collect()
}

#[cfg(test)]
mod tests {
    use leasehold::{Holder, HolderInfo};

    use super::*;

    #[test]
    fn a_list_stands_in_columns() {
        let mut by = HeldBy::holder(Holder::from_u128(1));
        by.info = Some(HolderInfo::new("build-7", 4711, "nightly"));
        (by.held_for, by.remaining) = (Some(Duration::from_secs(125)), Some(Duration::from_secs(28)));
        let names = ["a", "reports/nightly"].map(|name| LockName::new(name).unwrap());
        let table = crate::layout::table(&with_header(names.iter().map(|name| row(name, &by)).collect()), 80);
        let lines: Vec<_> = table.lines().collect();
        assert_eq!(lines[0], "NAME             SHARE  HOLDER                      SINCE  ENDS IN  TOKEN");
        assert_eq!(lines[2], "reports/nightly  lock   build-7 pid 4711 (nightly)  2m 5s  28s");
    }
}
