//! Plain read commands, for a user who may not run scripts.

use lock_core::Result;
use redis::{Cmd, FromRedisValue};

use super::Context;
use crate::layout::script::Call;

/// Sends a read command to the server that has this slot.
pub(crate) async fn send<T: FromRedisValue>(cx: &Context, slot: u16, command: &Cmd) -> Result<T> {
    cx.client()?.run(Call::plain_read(slot, command.clone())).await?.parse()
}

/// The text at a key.
pub(super) async fn get(cx: &Context, key: &str) -> Result<Option<String>> {
    send(cx, cx.keys.slot(key), redis::cmd("GET").arg(key)).await
}
