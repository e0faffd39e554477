//! Why a cron expression is invalid. The parser's own error names neither the field nor a remedy.

use croner::errors::CronError;
use croner::parser::CronParser;

const FIELD_NAMES: [&str; 6] = ["second", "minute", "hour", "day", "month", "weekday"];

/// Explains why `parser` has refused these fields with `error`.
pub(super) fn explain(parser: &CronParser, fields: &[&str], error: &CronError) -> String {
    // These two mistakes change the number of fields, so a correct field would get the blame.
    if has_space_in_list(fields) {
        return "a list cannot contain spaces".to_owned();
    }
    if ends_with_year(fields) {
        return "its last field is a year, so remove that, and give weekdays by name, because AWS and Quartz number \
                them differently"
            .to_owned();
    }
    if !matches!(fields.len(), 5 | 6) {
        return format!("it has {} fields instead of 5", fields.len());
    }
    let why = describe_invalid_field(parser, fields).unwrap_or_else(|| describe_error(error));
    if fields.len() == 6 { format!("{why} (of six fields, the first is the second, and none is a year)") } else { why }
}

fn has_space_in_list(fields: &[&str]) -> bool {
    fields.len() > 5 && fields.windows(2).any(|pair| pair[0].ends_with(',') || pair[1].starts_with(','))
}

/// AWS adds a year to five fields, and Quartz to six. Both require a `?` as the day or the weekday.
fn ends_with_year(fields: &[&str]) -> bool {
    let ([_, _, day, _, weekday, last] | [_, _, _, day, _, weekday, last]) = *fields else { return false };
    let leading_digits = last.bytes().take_while(u8::is_ascii_digit).count();
    if leading_digits == 4 {
        return true;
    }
    last.starts_with('*') && (day == "?" || weekday == "?")
}

/// Finds the invalid one of five or six fields by parsing each alone.
fn describe_invalid_field(parser: &CronParser, fields: &[&str]) -> Option<String> {
    let names = &FIELD_NAMES[FIELD_NAMES.len() - fields.len()..];
    for (at, (field, name)) in fields.iter().zip(names).enumerate() {
        let parse_alone = |text: &str| {
            let mut alone = vec!["*"; fields.len()];
            alone[at] = text;
            parser.parse(&alone.join(" "))
        };
        let Err(error) = parse_alone(field) else { continue };
        // The parser compares the ends, because they can be names.
        let is_descending_range = |text: &str| {
            let Some((from, to)) = text.split_once('-') else { return false };
            parse_alone(text).is_err() && parse_alone(&format!("{to}-{from}")).is_ok()
        };
        let why = if field.split([',', '/']).any(is_descending_range) {
            "a range cannot wrap around, so split it as in 22-23,0-2".to_owned()
        } else {
            describe_error(&error)
        };
        return Some(format!("the {name} '{field}' is invalid: {why}"));
    }
    None
}

/// The parser's text, without the names of its types.
fn describe_error(error: &CronError) -> String {
    let text = match error {
        CronError::ComponentError(text) | CronError::IllegalCharacters(text) => text.replace("CronPattern", "it"),
        other => other.to_string(),
    };
    text.trim_end_matches('.').to_owned()
}
