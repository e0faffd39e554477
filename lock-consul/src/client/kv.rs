//! Transactions and reads of the key-value store.

use futures_util::future::BoxFuture;
use hyper::StatusCode;
use lock_core::kit::Cause;
use lock_core::{Error, ErrorKind, Result};
use serde::{Deserialize, Serialize};

use super::{Call, CallKind, Client, encode, parse};
use crate::error::{UNKNOWN_TOKEN, is_rejection, refused, unreadable, without_quoted};
use crate::layout::kv::{KvOp, Pair, TxnError, TxnOutcome};

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct TxnReply {
    results: Option<Vec<Tagged<Option<Pair>>>>,
    errors: Option<Vec<TxnError>>,
}

#[derive(Serialize, Deserialize)]
struct Tagged<T> {
    #[serde(rename = "KV")]
    kv: T,
}

/// The keys with a prefix, as far as the token may read them.
struct VisibleKeys {
    keys: Vec<String>,
    /// Whether Consul has left any out. `None` if it does not say.
    is_filtered: Option<bool>,
}

impl Client {
    /// Applies all operations atomically. `is_repeatable` says that applying them twice does no harm.
    pub(crate) fn transact<'a>(
        &'a self,
        kind: CallKind,
        action: &'static str,
        ops: &'a [KvOp],
        is_repeatable: bool,
    ) -> BoxFuture<'a, Result<TxnOutcome>> {
        Box::pin(async move {
            let body = serde_json::to_vec(&ops.iter().map(|kv| Tagged { kv }).collect::<Vec<_>>());
            // Reads decide something, so only a leader that a majority has confirmed may answer them.
            let path = if ops.iter().all(KvOp::is_read) { "/v1/txn?consistent" } else { "/v1/txn" };
            let call = Call { is_repeatable, ..Call::put(kind, action, path, body.expect("BUG: operations are JSON")) };
            let reply: TxnReply = parse(action, &self.call(&call).await?)?;
            let Some(errors) = reply.errors.filter(|errors| !errors.is_empty()) else {
                return Ok(Ok(reply.results.into_iter().flatten().filter_map(|result| result.kv).collect()));
            };
            let is_denial =
                |what| ["Permission denied", UNKNOWN_TOKEN].iter().any(|s| without_quoted(what).contains(s));
            if let Some(TxnError { what, .. }) = errors.iter().find(|error| is_denial(&error.what)) {
                let text = format!("Consul denied {action}: {what}");
                let cause = without_quoted(what).contains(UNKNOWN_TOKEN).then_some(Cause::UnknownToken);
                return Err(self.explain_denial(Error::refused(ErrorKind::Denied, text).with_cause(cause)));
            }
            Ok(Err(errors))
        })
    }

    /// Reads these keys in one transaction. A key that does not exist has the index 0.
    pub(crate) async fn read(&self, kind: CallKind, keys: &[String]) -> Result<Vec<Pair>> {
        let pairs = self.read_permitted(kind, keys).await?;
        if pairs.len() == keys.len() { Ok(pairs) } else { Err(self.explain_denial(unreadable())) }
    }

    pub(crate) async fn read_key(&self, kind: CallKind, key: &str) -> Result<Pair> {
        Ok(self.read(kind, &[key.to_owned()]).await?.remove(0))
    }

    /// Reads a key, and in the same transaction the keys with this prefix that the token may read.
    pub(crate) async fn read_with_tree(&self, kind: CallKind, key: &str, prefix: &str) -> Result<(Pair, Vec<Pair>)> {
        let ops = [KvOp::get(key), KvOp::get_tree(prefix)];
        let mut pairs = self.read_ops(kind, "reading keys", &ops).await?.into_iter();
        let first = pairs.next().filter(|pair| pair.key == key).ok_or_else(|| self.explain_denial(unreadable()))?;
        Ok((first, pairs.collect()))
    }

    /// Like [`read`](Client::read), but omits the keys that the token may not read or the agent rejects. The
    /// rejection of the first key is an error.
    pub(crate) fn read_permitted<'a>(&'a self, kind: CallKind, keys: &'a [String]) -> BoxFuture<'a, Result<Vec<Pair>>> {
        Box::pin(async move {
            let mut pairs = Vec::new();
            let mut parts = vec![keys];
            while let Some(part) = parts.pop() {
                let ops: Vec<_> = part.iter().map(|key| KvOp::get(key)).collect();
                match self.read_ops(kind, "reading keys", &ops).await {
                    Ok(read) => pairs.extend(read),
                    // The request is too large for this agent, or has a key that it does not accept.
                    Err(error) if is_rejection(&error) && part.len() > 1 => {
                        let (first, second) = part.split_at(part.len() / 2);
                        parts.extend([second, first]);
                    }
                    Err(error) if is_rejection(&error) && !pairs.is_empty() => {}
                    Err(error) => return Err(error),
                }
            }
            Ok(pairs)
        })
    }

    async fn read_ops(&self, kind: CallKind, action: &'static str, ops: &[KvOp]) -> Result<Vec<Pair>> {
        self.transact(kind, action, ops, true).await?.map_err(|errors| refused(action, &errors))
    }

    /// Lists the keys with this prefix that the token may read.
    pub(crate) async fn list_keys(&self, prefix: &str) -> Result<Vec<String>> {
        Ok(self.visible_keys(prefix).await?.keys)
    }

    /// Lists the keys with this prefix, and fails if the token may not read some of them.
    pub(crate) async fn list_all_keys(&self, prefix: &str) -> Result<Vec<String>> {
        let VisibleKeys { keys, is_filtered } = self.visible_keys(prefix).await?;
        let is_filtered = match is_filtered {
            Some(is_filtered) => is_filtered,
            // Only a rule for the whole prefix permits reading a key that is never used.
            None => self.read_permitted(CallKind::Request, &[format!("{prefix}%unused")]).await?.is_empty(),
        };
        if is_filtered {
            let text = format!(
                "Consul hides keys under {prefix:?} from this token, so a listing would be incomplete; grant it \
                 key_prefix {prefix:?} {{ policy = \"read\" }}"
            );
            return Err(self.explain_denial(Error::refused(ErrorKind::Denied, text)));
        }
        Ok(keys)
    }

    fn visible_keys<'a>(&'a self, prefix: &'a str) -> BoxFuture<'a, Result<VisibleKeys>> {
        Box::pin(async move {
            let kind = CallKind::Request;
            let action = "listing keys";
            let call = Call::get(kind, action, format!("/v1/kv/{}?keys&consistent", encode(prefix)));
            let reply = match self.call(&call).await {
                // Agents accept fewer keys in a path than in a transaction, which reads the values too.
                Err(error) if is_rejection(&error) => {
                    let pairs = self.read_ops(kind, action, &[KvOp::get_tree(prefix)]).await?;
                    return Ok(VisibleKeys {
                        keys: pairs.into_iter().map(|pair| pair.key).collect(),
                        is_filtered: None,
                    });
                }
                reply => reply?,
            };
            let keys = if reply.status() == StatusCode::NOT_FOUND { Vec::new() } else { parse(action, &reply)? };
            // Consul does not tell an anonymous client that there are hidden keys.
            let has_token = self.token.is_some() || self.config.credentials.is_some();
            let is_filtered = has_token.then(|| reply.headers().contains_key("x-consul-results-filtered-by-acls"));
            Ok(VisibleKeys { keys, is_filtered })
        })
    }
}
