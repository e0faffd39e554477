//! [`ParameterTable`]: the URL parameters of a store's other clients.

/// What a parameter of another client means here.
#[derive(Clone, Copy, Debug)]
pub enum Meaning<R> {
    /// An alias of this parameter.
    Same(&'static str),
    /// Affects neither the choice of locks nor security.
    Ignored,
    /// Cannot be honoured, with the remedy.
    Refused(&'static str),
    /// The store translates the value by this rule.
    Custom(R),
}

/// Meanings, each with a space-separated list of patterns: `name`, `name=value` or `prefix*`.
#[derive(Clone, Copy, Debug)]
pub struct ParameterTable<R: 'static = !>(pub &'static [(Meaning<R>, &'static str)]);

impl<R: Copy + 'static> ParameterTable<R> {
    /// Every pattern with its meaning, in the order of the table.
    pub fn entries(self) -> impl Iterator<Item = (&'static str, Meaning<R>)> {
        self.0.iter().flat_map(|&(meaning, patterns)| patterns.split(' ').map(move |pattern| (pattern, meaning)))
    }

    /// The meaning of the first pattern that matches this parameter.
    pub fn find(self, name: &str, value: &str) -> Option<Meaning<R>> {
        let is_match = |pattern: &str| match pattern.strip_suffix('*') {
            Some(prefix) => name.starts_with(prefix),
            None => pattern.split_once('=').unwrap_or((pattern, value)) == (name, value),
        };
        self.entries().find(|&(pattern, _)| is_match(pattern)).map(|(_, meaning)| meaning)
    }
}
