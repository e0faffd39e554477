//! The scenarios and deployments in `docs/reference/semantics.md`.

use std::collections::BTreeMap;

use libtest_mimic::Failed;

/// The page's word for each outcome, and the letter by which the test compares it.
const OUTCOMES: [(&str, &str); 5] =
    [("safe", "S"), ("fenced", "F"), ("**unsafe**", "**X**"), ("refused", "R"), ("unknown", "U")];

/// The expected outcome of each scenario on each deployment. Scenarios are numbered in page order, from 1.
#[derive(Clone)]
pub(crate) struct Table {
    scenarios: Vec<Row>,
    deployments: Vec<String>,
}

#[derive(Clone)]
struct Row {
    what: String,
    /// Has only the deployments that the scenario runs on.
    outcomes: BTreeMap<String, &'static str>,
}

impl Table {
    pub(crate) fn read() -> Table {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/semantics.md");
        let text = std::fs::read_to_string(path).unwrap();
        let deployments: Vec<_> = rows(&text, "| Deployment |").flat_map(|cells| quoted(cells[0])).collect();
        let scenarios = rows(&text, "| Scenario |").map(|cells| Row::parse(&cells, &deployments)).collect();
        Table { scenarios, deployments }
    }

    /// The expected letter, or a dash if the scenario does not run on this deployment.
    pub(crate) fn cell(&self, number: u32, deployment: &str) -> Option<String> {
        let (_, row) = (1..).zip(&self.scenarios).find(|(at, _)| *at == number)?;
        let is_listed = self.deployments.iter().any(|listed| listed == deployment);
        is_listed.then(|| row.outcomes.get(deployment).copied().unwrap_or("–").to_owned())
    }

    /// Checks that the page has these scenarios and deployments, and no others.
    pub(crate) fn has_only(&self, scenarios: &[(u32, &str)], deployments: &[&str]) -> Result<(), Failed> {
        let listed: Vec<_> = (1..).zip(self.scenarios.iter().map(|row| row.what.as_str())).collect();
        if listed == scenarios && self.deployments == deployments {
            return Ok(());
        }
        let on = &self.deployments;
        Err(format!("the test runs {scenarios:#?} on {deployments:?}, but the page has {listed:#?} on {on:?}").into())
    }
}

impl Row {
    fn parse(cells: &[&str], deployments: &[String]) -> Row {
        let [name, what, usual, exceptions, run_on] = cells[..] else { panic!("expected five cells: {cells:?}") };
        let named: Vec<_> = quoted(run_on).collect();
        assert!(named.iter().all(|named| deployments.contains(named)), "{name}: unknown deployment in {run_on}");
        let lists_exclusions = run_on == "all" || run_on.starts_with("all except `");
        let runs = deployments.iter().filter(|deployment| named.contains(deployment) != lists_exclusions);
        let mut outcomes: BTreeMap<_, _> = runs.map(|deployment| (deployment.clone(), letter(usual))).collect();
        assert!(!outcomes.is_empty(), "{name} runs on no deployment");
        // A remark follows a full stop.
        let exceptions = exceptions.split_once(". ").map_or(exceptions, |(list, _remark)| list);
        for exception in exceptions.split_terminator("; ") {
            let (word, on) = exception.split_once(" on `").expect("an exception such as: safe on `zk`");
            for deployment in quoted(&format!("`{on}")) {
                let usual = outcomes.insert(deployment, letter(word));
                assert!(usual.is_some(), "{name}: an exception names a deployment that it does not run on");
            }
        }
        Row { what: what.to_owned(), outcomes }
    }
}

fn letter(word: &str) -> &'static str {
    OUTCOMES.iter().find(|(known, _)| *known == word).unwrap_or_else(|| panic!("unknown outcome {word:?}")).1
}

/// The cells of each row of the table whose header starts with `header`.
fn rows<'a>(page: &'a str, header: &'a str) -> impl Iterator<Item = Vec<&'a str>> {
    let table = page.lines().skip_while(move |line| !line.starts_with(header)).take_while(|line| line.starts_with('|'));
    table.skip(2).map(|line| line.trim_matches('|').split('|').map(str::trim).collect())
}

/// The texts in backticks.
fn quoted(cell: &str) -> impl Iterator<Item = String> {
    cell.split('`').skip(1).step_by(2).map(str::to_owned)
}
