//! [`KvOp`], [`Pair`]: the operations of a transaction, and the entries of the key-value store.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Deserializer, Serialize};

/// The flags that Consul's own client sets on a lock key.
pub(crate) const LOCK_FLAGS: u64 = 0x2ddc_cbc0_58a5_0c18;
/// The flags that Consul's own client sets on semaphore keys.
pub(crate) const SEMAPHORE_FLAGS: u64 = 0xe0f6_9a2b_aa41_4de0;

/// Maximum number of operations in one transaction.
pub(crate) const MAX_TXN_OPS: usize = 128;
/// The default maximum size of a transaction, in bytes.
pub(crate) const MAX_TXN_BYTES: usize = 512 * 1024;

/// The entries that a transaction read or wrote, or the reasons why it changed nothing.
pub(crate) type TxnOutcome = Result<Vec<Pair>, Vec<TxnError>>;

#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct TxnError {
    pub(crate) op_index: usize,
    pub(crate) what: String,
}

/// One operation of a transaction. A transaction applies all of them, or none.
#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct KvOp {
    verb: &'static str,
    pub(crate) key: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    flags: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    index: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    session: Option<String>,
}

impl KvOp {
    fn new(verb: &'static str, key: &str) -> KvOp {
        KvOp { verb, key: key.to_owned(), ..KvOp::default() }
    }

    fn with_value(mut self, value: &[u8], flags: u64) -> KvOp {
        self.value = Some(STANDARD.encode(value));
        self.flags = Some(flags);
        self
    }

    /// Reads a key that need not exist.
    pub(crate) fn get(key: &str) -> KvOp {
        KvOp::new("get-or-empty", key)
    }

    /// Reads all keys with this prefix.
    pub(crate) fn get_tree(prefix: &str) -> KvOp {
        KvOp::new("get-tree", prefix)
    }

    /// Fails unless the key exists and was last changed at this index.
    pub(crate) fn check_index(key: &str, index: u64) -> KvOp {
        KvOp { index: Some(index), ..KvOp::new("check-index", key) }
    }

    /// Fails if the key exists.
    pub(crate) fn check_absent(key: &str) -> KvOp {
        KvOp::new("check-not-exists", key)
    }

    /// Fails unless this session holds the key.
    pub(crate) fn check_session(key: &str, session: &str) -> KvOp {
        KvOp { session: Some(session.to_owned()), ..KvOp::new("check-session", key) }
    }

    /// Locks the key for this session. Fails if another session holds it, or during its lock-delay.
    pub(crate) fn lock(key: &str, session: &str, value: &[u8], flags: u64) -> KvOp {
        KvOp { session: Some(session.to_owned()), ..KvOp::new("lock", key) }.with_value(value, flags)
    }

    /// Replaces the value, without affecting the session that holds the key.
    pub(crate) fn set(key: &str, value: &[u8], flags: u64) -> KvOp {
        KvOp::new("set", key).with_value(value, flags)
    }

    /// Replaces the value if the key was last changed at this index; 0 if it must not exist.
    pub(crate) fn set_if(key: &str, index: u64, value: &[u8], flags: u64) -> KvOp {
        KvOp { index: Some(index), ..KvOp::new("cas", key) }.with_value(value, flags)
    }

    pub(crate) fn delete(key: &str) -> KvOp {
        KvOp::new("delete", key)
    }

    /// Deletes the key. Fails if it exists and was last changed at another index.
    pub(crate) fn delete_if(key: &str, index: u64) -> KvOp {
        KvOp { index: Some(index), ..KvOp::new("delete-cas", key) }
    }

    /// An upper bound of the operation's encoded size, in bytes.
    pub(crate) fn max_bytes(&self) -> usize {
        // Covers the field names and numbers. JSON escaping can turn one byte of the key into six.
        const FIXED_BYTES: usize = 200;
        FIXED_BYTES + 6 * self.key.len() + self.value.as_ref().map_or(0, String::len)
    }

    pub(crate) fn is_read(&self) -> bool {
        matches!(self.verb, "get-or-empty" | "get-tree")
    }
}

/// An entry of the key-value store.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Pair {
    pub(crate) key: String,
    #[serde(default)]
    pub(crate) flags: u64,
    #[serde(default, deserialize_with = "from_base64")]
    pub(crate) value: Vec<u8>,
    /// The session that holds the key; empty if there is none.
    #[serde(default)]
    pub(crate) session: String,
    #[serde(default)]
    pub(crate) create_index: u64,
    /// 0 if the key does not exist.
    #[serde(default)]
    pub(crate) modify_index: u64,
}

impl Pair {
    pub(crate) fn exists(&self) -> bool {
        self.modify_index != 0
    }

    pub(crate) fn is_held(&self) -> bool {
        self.exists() && !self.session.is_empty()
    }
}

fn from_base64<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<u8>, D::Error> {
    let text = Option::<String>::deserialize(deserializer)?.unwrap_or_default();
    STANDARD.decode(text).map_err(serde::de::Error::custom)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn operation_serializes_only_the_fields_of_its_verb() {
        let json = |op: KvOp| serde_json::to_string(&op).unwrap();
        assert_eq!(json(KvOp::check_absent("a")), r#"{"Verb":"check-not-exists","Key":"a"}"#);
        assert_eq!(json(KvOp::check_index("a", 7)), r#"{"Verb":"check-index","Key":"a","Index":7}"#);
        let lock = r#"{"Verb":"lock","Key":"a","Value":"eA==","Flags":3,"Session":"s"}"#;
        assert_eq!(json(KvOp::lock("a", "s", b"x", 3)), lock);
    }

    #[test]
    fn entry_without_value_or_session_is_parsed() {
        let text = r#"{"LockIndex":0,"Key":"a","Flags":0,"Value":null,"CreateIndex":5,"ModifyIndex":9}"#;
        let pair: Pair = serde_json::from_str(text).unwrap();
        assert!(pair.exists() && !pair.is_held() && pair.value.is_empty());
        assert_eq!((pair.create_index, pair.modify_index), (5, 9));
    }
}
