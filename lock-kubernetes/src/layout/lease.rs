//! The fields of a Lease that the store uses. `k8s-openapi` has this type, but would tie the application to one of its
//! versions.

use std::collections::BTreeMap;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Lease {
    pub(crate) api_version: String,
    pub(crate) kind: String,
    pub(crate) metadata: Metadata,
    pub(crate) spec: Option<LeaseSpec>,
}

/// The server reads `null` as an absent field.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Metadata {
    pub(crate) name: Option<String>,
    pub(crate) uid: Option<String>,
    pub(crate) resource_version: Option<String>,
    pub(crate) labels: Option<BTreeMap<String, String>>,
    pub(crate) annotations: Option<BTreeMap<String, String>>,
    /// The server keeps its own list if none is sent.
    #[serde(skip_serializing)]
    pub(crate) managed_fields: Option<Vec<Change>>,
    /// The fields of other clients, which a write must keep.
    #[serde(flatten)]
    others: Map<String, Value>,
}

#[derive(Clone, Debug, Deserialize)]
pub(crate) struct Change {
    pub(crate) time: Option<Time>,
    /// The fields that this client was the last to change, as a tree whose keys have the prefix `f:`.
    #[serde(default, rename = "fieldsV1")]
    fields: Value,
}

impl Change {
    pub(crate) fn has_annotation(&self, name: &str) -> bool {
        self.fields["f:metadata"]["f:annotations"].get(format!("f:{name}")).is_some()
    }

    pub(crate) fn has_spec_field(&self) -> bool {
        let Some(spec) = self.fields["f:spec"].as_object() else { return false };
        spec.keys().any(|key| key.starts_with("f:"))
    }
}

#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct LeaseSpec {
    pub(crate) holder_identity: Option<String>,
    pub(crate) acquire_time: Option<Time>,
    pub(crate) renew_time: Option<Time>,
    pub(crate) lease_duration_seconds: Option<i32>,
    pub(crate) lease_transitions: Option<i32>,
    #[serde(flatten)]
    others: Map<String, Value>,
}

#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(try_from = "String", into = "String")]
pub(crate) struct Time(pub(crate) Timestamp);

impl TryFrom<String> for Time {
    type Error = jiff::Error;

    fn try_from(text: String) -> Result<Time, jiff::Error> {
        text.parse().map(Time)
    }
}

impl From<Time> for String {
    /// The server accepts exactly six decimals.
    fn from(time: Time) -> String {
        format!("{:.6}", time.0)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn unknown_fields_survive_a_rewrite() {
        let stored = json!({
            "metadata": { "finalizers": ["a/b"], "managedFields": [{ "time": "2026-01-02T03:04:05Z" }] },
            "spec": { "strategy": "OldestEmulationVersion", "renewTime": "2026-01-02T03:04:05.000000Z" },
        });
        let written = json!(serde_json::from_value::<Lease>(stored.clone()).unwrap());
        for path in ["/metadata/finalizers", "/spec/strategy", "/spec/renewTime"] {
            assert_eq!(written.pointer(path), stored.pointer(path));
        }
        assert_eq!(written.pointer("/metadata/managedFields"), None);
    }
}
