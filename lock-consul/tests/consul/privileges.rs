//! The ACL rules that the manual documents.

/// The documented rules, for the prefix `app`.
pub(crate) fn documented() -> String {
    let page = include_str!("../../../docs/stores/consul.md");
    let rules = page.split("```hcl").nth(1).and_then(|rest| rest.split("```").next());
    rules.expect("the page has rules").replace("PREFIX", "app")
}
