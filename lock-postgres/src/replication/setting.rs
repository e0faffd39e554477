//! [`SynchronousSetting`]: the meaning of `synchronous_standby_names`.

/// The numbers in `synchronous_standby_names`, which is `[FIRST | ANY] n (names)`, `names` or empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct SynchronousSetting {
    /// How many standbys a commit waits for.
    pub(super) required: i64,
    /// How many standbys it names, without `*`.
    pub(super) named: i64,
}

impl SynchronousSetting {
    /// Parses a value that the server has accepted.
    pub(super) fn parse(setting: &str) -> SynchronousSetting {
        // Quoted names can contain commas and parentheses.
        let plain: Vec<_> = setting.split('"').step_by(2).collect();
        let plain = plain.join("name");
        let (required, names) = match plain.split_once('(') {
            Some((head, names)) => {
                (head.trim_matches(|c: char| !c.is_ascii_digit()).parse().unwrap_or(i64::MAX), names)
            }
            None => (i64::from(!plain.trim().is_empty()), plain.as_str()),
        };
        let names = names.split([',', ')']).map(str::trim).filter(|name| !["", "*"].contains(name));
        SynchronousSetting { required, named: names.map(|_| 1).sum() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_form_is_parsed() {
        for (setting, required, named) in [
            ("", 0, 0),
            ("*", 1, 0),
            ("2, 3", 1, 2),
            ("2(a,*)", 2, 1),
            ("first 12 (a, b)", 12, 2),
            ("ANY 1 (\"a,b\", \"c\"\")\")", 1, 2),
            ("\"3 (a\"", 1, 1),
        ] {
            assert_eq!(SynchronousSetting::parse(setting), SynchronousSetting { required, named }, "{setting}");
        }
    }
}
