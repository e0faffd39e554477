//! The self-contained HTML report, and the text summary.

mod data;

use std::fmt::Write as _;
use std::time::Duration;

use crate::run::Run;
use crate::verdict::Verdict;

const PAGE: &str = include_str!("page.html");
const STYLE: &str = include_str!("style.css");
const SCRIPT: &str = include_str!("timeline.js");

/// Renders the report of a run as a self-contained HTML page.
pub fn page(run: &Run) -> String {
    let class = match run.verdict() {
        Verdict::Kept => "kept",
        Verdict::Broken => "broken",
        Verdict::Void => "void",
    };
    let row =
        |(what, figure): (String, String)| format!("<tr><th>{}</th><td>{}</td></tr>", escape(&what), escape(&figure));
    let mut rows = rows(run);
    if let Some(version) = &run.version {
        rows.push(("Server version".to_owned(), version.clone()));
    }
    let rows: String = rows.into_iter().map(row).collect();
    let subtitle = format!(
        "{}, {} workers, {}, seed {}",
        run.store,
        run.plan.workers,
        seconds(run.ended.saturating_sub(run.started)),
        run.plan.seed
    );
    let parts = [
        ("{{style}}", STYLE.to_owned()),
        ("{{script}}", SCRIPT.to_owned()),
        ("{{class}}", class.to_owned()),
        ("{{verdict}}", capitalized(&run.headline())),
        ("{{conclusion}}", escape(&run.conclusion())),
        ("{{rows}}", rows),
        ("{{subtitle}}", escape(&subtitle)),
        // Only `<` can end a script element early.
        ("{{data}}", data::of(run).to_string().replace('<', "\\u003c")),
    ];
    fill(PAGE, &parts)
}

/// Replaces each placeholder in the template with its part. A placeholder inside a part, such as in a store's path,
/// stays text. Setting up a template engine would take more code than this and [`escape`].
fn fill(template: &str, parts: &[(&str, String)]) -> String {
    let Some(((placeholder, part), others)) = parts.split_first() else { return template.to_owned() };
    template.split(placeholder).map(|piece| fill(piece, others)).collect::<Vec<_>>().join(part)
}

/// Summarizes the outcome and statistics of a run as text.
pub fn summary(run: &Run) -> String {
    let mut text = format!("{}\n{}\n", run.headline(), run.conclusion());
    for (what, figure) in rows(run) {
        let _ = write!(text, "\n{what:46}  {figure}");
    }
    text
}

/// Returns the statistics with their labels.
fn rows(run: &Run) -> Vec<(String, String)> {
    let figures = &run.figures;
    let mut rows = vec![
        ("Leases".to_owned(), format!("{} ({} shared)", figures.leases, figures.shared)),
        ("Worker processes".to_owned(), run.workers.to_string()),
        ("Overlapping leases".to_owned(), out_of(figures.double_holds, figures.leases, "leases")),
        ("Read-modify-write updates".to_owned(), figures.writes.to_string()),
        ("Updates lost without a fence".to_owned(), out_of(figures.lost_updates, figures.writes, "writes")),
        ("Writes rejected by the fence".to_owned(), figures.refused.to_string()),
        ("Updates lost with the fence".to_owned(), out_of(figures.fence_failures, figures.writes, "writes")),
    ];
    if let Some((median, longest)) = figures.recovery {
        let text = format!("{} median, {} maximum, after lease expiry", seconds(median), seconds(longest));
        rows.push(("Takeover from a killed holder".to_owned(), text));
    }
    let faults =
        figures.faults.iter().map(|((target, kind), count)| (format!("Faults: {target} {kind}"), count.to_string()));
    rows.extend(faults);
    rows
}

/// Formats a count. For zero, adds the 95% upper bound on the rate, which is three divided by the number of trials.
fn out_of(count: usize, of: usize, what: &str) -> String {
    match (count, of / 3) {
        (0, 2..) => format!("0 of {of} {what} (rate below 1 in {}, 95% confidence)", of / 3),
        _ => format!("{count} of {of} {what}"),
    }
}

fn seconds(time: Duration) -> String {
    match time.as_secs() {
        0..10 => format!("{:.1} s", time.as_secs_f64()),
        whole => format!("{whole} s"),
    }
}

fn capitalized(text: &str) -> String {
    let mut letters = text.chars();
    letters.next().map_or_else(String::new, |first| first.to_uppercase().chain(letters).collect())
}

fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn placeholder_inside_a_part_stays_text() {
        assert_eq!(fill("{{a}} {{b}}", &[("{{a}}", "{{b}}".into()), ("{{b}}", "{{a}}".into())]), "{{b}} {{a}}");
    }

    #[test]
    fn zero_count_shows_a_confidence_bound() {
        assert_eq!(out_of(0, 300, "leases"), "0 of 300 leases (rate below 1 in 100, 95% confidence)");
        assert_eq!(out_of(2, 300, "leases"), "2 of 300 leases");
        assert_eq!(out_of(0, 0, "writes"), "0 of 0 writes");
    }
}
