//! ACLs of a test datacenter.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::until;

pub(super) const MANAGEMENT_TOKEN: &str = "5ca1ab1e-0000-0000-0000-000000000000";

/// Agent settings for ACLs that deny by default.
pub(super) fn settings() -> String {
    let tokens = format!(r#"{{ "initial_management": "{MANAGEMENT_TOKEN}", "agent": "{MANAGEMENT_TOKEN}" }}"#);
    format!(r#""acl": {{ "enabled": true, "default_policy": "deny", "tokens": {tokens} }}, "#)
}

/// Creates a policy and a token for it. `put` sends a body to a path.
pub(super) fn create_token(put: impl Fn(&str, &str) -> Option<(u16, String)>, rules: &str) -> String {
    static LAST: AtomicU64 = AtomicU64::new(0);
    let number = LAST.fetch_add(1, Ordering::Relaxed);
    let secret = format!("5ca1ab1e-0000-0000-0001-{number:012}");
    let policy = format!(r#"{{ "Name": "policy{number}", "Rules": {rules:?} }}"#);
    let token = format!(r#"{{ "SecretID": "{secret}", "Policies": [{{ "Name": "policy{number}" }}] }}"#);
    for (path, body) in [("/v1/acl/policy", policy), ("/v1/acl/token", token)] {
        // The leader creates the management token some time after its election.
        until("an ACL entry", || put(path, &body).filter(|(status, _)| *status == 200));
    }
    secret
}
