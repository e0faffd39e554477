//! The table in `docs/reference/semantics.md`.

use libtest_mimic::Failed;

/// The scenarios, and the table of their outcomes: a row for each deployment, a column for each scenario.
#[derive(Clone)]
pub(crate) struct Table {
    scenarios: Vec<String>,
    columns: Vec<String>,
    rows: Vec<Vec<String>>,
}

impl Table {
    pub(crate) fn read() -> Table {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/reference/semantics.md");
        let text = std::fs::read_to_string(path).unwrap();
        let mut rows = text
            .lines()
            .skip_while(|line| !line.starts_with("| deployment |"))
            .take_while(|line| line.starts_with('|'))
            .map(|line| line.trim_matches('|').split('|').map(|cell| cell.trim().to_owned()).collect::<Vec<_>>());
        let columns = rows.next().expect("a table that begins with | deployment |").split_off(1);
        let is_scenario = |line: &&str| line.split_once(". ").is_some_and(|(number, _)| number.parse::<u32>().is_ok());
        let scenarios = text.lines().filter(is_scenario).map(str::to_owned).collect();
        Table { scenarios, columns, rows: rows.skip(1).collect() }
    }

    pub(crate) fn cell(&self, number: u32, deployment: &str) -> Option<String> {
        let column = self.columns.iter().position(|column| *column == number.to_string())?;
        let row = self.rows.iter().find(|row| row[0] == deployment)?;
        row.get(column + 1).cloned()
    }

    /// Checks that the page has these scenarios and deployments, and no others.
    pub(crate) fn has_only(&self, scenarios: &[(u32, &str)], deployments: &[&str]) -> Result<(), Failed> {
        let texts: Vec<_> = scenarios.iter().map(|(number, what)| format!("{number}. {what}")).collect();
        let numbers: Vec<_> = scenarios.iter().map(|(number, _)| number.to_string()).collect();
        let rows: Vec<_> = self.rows.iter().map(|row| row[0].as_str()).collect();
        if (&texts, &numbers, deployments) == (&self.scenarios, &self.columns, &rows[..]) {
            return Ok(());
        }
        Err(format!("run are {texts:#?} on {deployments:?}, and the page has {:#?} on {rows:?}", self.scenarios).into())
    }
}
