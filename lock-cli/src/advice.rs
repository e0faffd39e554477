//! [`Advice`]: a message with command lines that can be pasted into a shell.

use std::fmt;

use leasehold::locking::LockName;

use crate::output::is_terminal_control;

/// A message in parts, so that the live page can set off the commands. It could not find them by their backticks,
/// because a name can contain those too.
#[derive(Default)]
pub(crate) struct Advice(pub(crate) Vec<Part>);

pub(crate) enum Part {
    Text(String),
    /// It is printed in backticks.
    Command(String),
    /// Options for one of the user's own command lines.
    Options(String),
}

impl Advice {
    pub(crate) fn of(text: impl Into<String>) -> Advice {
        Advice::default().text(text)
    }

    pub(crate) fn text(self, text: impl Into<String>) -> Advice {
        self.with(Part::Text(text.into()))
    }

    pub(crate) fn command(self, line: impl Into<String>) -> Advice {
        self.with(Part::Command(line.into()))
    }

    pub(crate) fn options(self, options: impl Into<String>) -> Advice {
        self.with(Part::Options(options.into()))
    }

    pub(crate) fn then(mut self, rest: Advice) -> Advice {
        self.0.extend(rest.0);
        self
    }

    fn with(mut self, part: Part) -> Advice {
        self.0.push(part);
        self
    }
}

impl fmt::Display for Advice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for part in &self.0 {
            match part {
                Part::Text(text) | Part::Options(text) => f.write_str(text)?,
                Part::Command(line) => write!(f, "`{line}`")?,
            }
        }
        Ok(())
    }
}

/// The command line of a subcommand that takes a name. Each of the `options` begins with a space.
pub(crate) fn command_line(command: &str, name: &LockName, options: &str) -> String {
    let word = shell_word(name.as_str());
    if name.as_str().starts_with('-') {
        return format!("leasehold {command}{options} -- {word}");
    }
    format!("leasehold {command} {word}{options}")
}

/// Quotes a name for a shell.
pub(crate) fn shell_word(text: &str) -> String {
    if text.chars().all(|c| c.is_ascii_alphanumeric() || "-_./:+".contains(c)) {
        return text.to_owned();
    }
    let mut word = String::from("'");
    for c in text.chars() {
        if c == '\'' {
            word += r"'\''";
        } else if is_terminal_control(c) {
            // All output escapes such a character, and the escaped text would be another name. Every shell has
            // `printf`, but dash lacks `$'…'`.
            let octal: Vec<_> = c.to_string().bytes().map(|byte| format!(r"\{byte:03o}")).collect();
            word += &format!(r#"'"$(printf '{}')"'"#, octal.concat());
        } else {
            word.push(c);
        }
    }
    word + "'"
}
