//! [`Heartbeat`]: the parts of a monitor's `hello` that the driver's description of a server omits.

use mongodb::bson::Document;

use super::errors::one_line;
use super::reply;

pub(super) struct Heartbeat {
    pub(super) is_standalone: bool,
    /// The primary, if this server is a secondary of another one. It may then stay a secondary for ever.
    pub(super) other_primary: Option<String>,
}

impl Heartbeat {
    pub(super) fn of(hello: &Document) -> Heartbeat {
        Heartbeat { is_standalone: reply::is_standalone(hello), other_primary: other_primary(hello) }
    }
}

fn other_primary(hello: &Document) -> Option<String> {
    if !matches!(hello.get_bool("secondary"), Ok(true)) {
        return None;
    }
    let primary = hello.get_str("primary").ok()?;
    // The winner of an election names itself, but is a secondary until it has caught up.
    if hello.get_str("me").ok() == Some(primary) {
        return None;
    }
    Some(one_line(primary))
}

#[cfg(test)]
mod tests {
    use mongodb::bson::doc;

    use super::*;

    #[test]
    fn only_a_secondary_of_another_member_has_another_primary() {
        for (hello, expected) in [
            (doc! { "me": "a:1", "secondary": true, "primary": "b:1" }, Some("b:1")),
            (doc! { "me": "a:1", "secondary": true, "primary": "a:1" }, None),
            (doc! { "me": "a:1", "secondary": true }, None),
            (doc! { "me": "a:1", "secondary": false, "primary": "b:1" }, None),
        ] {
            assert_eq!(other_primary(&hello).as_deref(), expected, "{hello}");
        }
    }
}
