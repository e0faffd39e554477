//! The Lua scripts, and calls of them.
//!
//! Each protocol step is one script, which makes its check and its write atomic. Names are passed as keys and
//! everything else as arguments, so user input is never part of a script.
//!
//! Tokens are passed as text, because Lua's number conversions are slow. The scripts also run on compatible servers, so
//! they accept text before an error code, and pass only numbers to `math.min`, as Lua 5.4 requires.

use std::borrow::Cow;
use std::sync::OnceLock;

use lock_core::Contention;
use redis::{Arg, Cmd, ToRedisArgs};

pub(crate) struct Script {
    /// What the script does, for error messages.
    pub(crate) action: &'static str,
    source: &'static str,
    hash: OnceLock<String>,
}

impl Script {
    /// The text that is sent to the server. It differs from the source only in this workspace's tests.
    pub(crate) fn text(&self) -> Cow<'static, str> {
        let Some(long) = Contention::long_entry_ttl() else {
            return Cow::Borrowed(self.source);
        };
        let usual = Contention::ENTRY_TTL.as_millis();
        let is_marked = format!("string.find(key, '{}', 1, true)", Contention::LONG_ENTRY_MARKER);
        let definition = format!("local ENTRY_TTL = {is_marked} and {} or {usual}", long.as_millis());
        Cow::Owned(self.source.replace(&format!("local ENTRY_TTL = {usual}"), &definition))
    }
}

/// A piece of Lua: a literal, or the name of a file in `scripts/`.
macro_rules! lua {
    (request_function) => {
        concat!(
            "local function request(lock, counter, tombstone, queue_key, holder, ttl, ending, known, new, place, number, entry)\n",
            lua!(request),
            "end\n"
        )
    };
    ($text:literal) => {
        concat!($text, "\n")
    };
    ($file:ident) => {
        include_str!(concat!("scripts/", stringify!($file), ".lua"))
    };
}

macro_rules! scripts {
    ($($name:ident, $action:literal: [$($piece:tt)+])+) => {
        $(pub(crate) static $name: Script =
            Script { action: $action, source: concat!($(lua!($piece)),+), hash: OnceLock::new() };)+
    };
}

// `lease` needs `read`; `next_token`, `owns` and `pass` need `compare`.
scripts! {
    REQUEST, "acquiring a lock": [
        "local lock, counter, tombstone, queue_key = KEYS[1], KEYS[2], KEYS[3], KEYS[4]"
        "local holder, ttl, ending, known, new, place, number, entry = unpack(ARGV)"
        read compare next_token queue request
    ]
    REQUEST_ALL, "acquiring a lock": [read lease compare next_token queue request_function request_all]
    SHARE, "acquiring a shared lock": [read lease compare next_token queue share]
    RENEW, "renewing": [read renew]
    RENEW_SHARES, "renewing": [read lease renew_shares]
    RELEASE, "releasing a lock": [
        "local lock, queue_key, counter, tombstone = KEYS[1], KEYS[2], KEYS[3], KEYS[4]"
        "local owner, entry, ms = ARGV[1], ARGV[2], ARGV[3]"
        read compare owns pass queue release
    ]
    RELEASE_SHARE, "releasing a shared lock": [read lease compare owns queue release_share]
    BATCH, "acquiring and releasing locks": [
        read compare next_token owns pass queue request_function
        "local function release(lock, queue_key, counter, owner, entry, tombstone, ms)" release "end" batch
    ]
    CONVERT, "converting a lease": [read lease compare next_token queue convert]
    PUBLISH, "publishing a value": [read lease publish]
    RAISE, "raising a token": [read lease compare raise]
    RECORD, "accessing the quorum record": [record]
    REALM, "reading the realm": [realm]
    REGISTER_SLOT, "reading the realm": [register_slot]
    MOVE_COUNTER, "migrating a token counter": [compare move_counter]
    READ_RUNS, "reading run records": [read_runs]
    REPLACE_RUNS, "writing a run record": [read compare owns replace_runs]
    INSPECT, "inspecting locks": [read inspect]
    INSPECT_SHARES, "inspecting locks": [read lease inspect_shares]
    WAITERS, "inspecting waiters": [queue waiters]
    EVICT, "evicting a waiter": [queue evict]
    WAKE, "waking waiters": [queue wake]
    BREAK, "ending a lease": [read lease compare next_token break]
    MISSING_PRIVILEGES, "checking this user's privileges": [missing_privileges]
}

/// Stands in for the script of a plain read. It is never sent, since a server only asks for the text of a script.
static PLAIN_READ: Script = Script { action: "inspecting locks", source: "", hash: OnceLock::new() };

/// The scripts that are loaded on connecting. The others are sent when a server replies `NOSCRIPT`.
pub(crate) static AT_CONNECT: [&Script; 10] =
    [&REQUEST, &RENEW, &RELEASE, &BATCH, &INSPECT, &RAISE, &REALM, &MOVE_COUNTER, &RECORD, &MISSING_PRIVILEGES];

/// For a script that takes only keys.
pub(crate) const NO_ARGUMENTS: Option<&str> = None;

/// One call of a script, whose keys are all in one slot.
pub(crate) struct Call {
    pub(crate) script: &'static Script,
    pub(crate) slot: u16,
    pub(crate) key_count: usize,
    pub(crate) command: Cmd,
}

impl Call {
    /// `arguments` is usually a tuple. A `bool` is sent as 1 or 0.
    pub(crate) fn new(
        script: &'static Script,
        slot: u16,
        keys: &[impl ToRedisArgs],
        arguments: impl ToRedisArgs,
    ) -> Call {
        let mut call = Call::start(script, slot, keys.len());
        call.command.arg(keys).arg(arguments);
        call
    }

    /// A call to which the caller adds exactly `key_count` keys, and then the arguments.
    pub(crate) fn start(script: &'static Script, slot: u16, key_count: usize) -> Call {
        let hash = script.hash.get_or_init(|| sha1_smol::Sha1::from(&*script.text()).digest().to_string());
        // Large enough that a typical request or batch does not reallocate.
        let mut command = Cmd::with_capacity(16.max(3 * key_count), 640.max(64 * key_count));
        command.arg("EVALSHA").arg(hash).arg(key_count);
        Call { script, slot, key_count, command }
    }

    /// A read command with at most one key, which is routed like a script.
    pub(crate) fn plain_read(slot: u16, command: Cmd) -> Call {
        Call { script: &PLAIN_READ, slot, key_count: 1, command }
    }

    pub(crate) fn is_renewal(&self) -> bool {
        std::ptr::eq(self.script, &RENEW) || std::ptr::eq(self.script, &RENEW_SHARES)
    }

    /// Returns true if the call can start a lease.
    pub(crate) fn may_grant(&self) -> bool {
        [&REQUEST, &REQUEST_ALL, &SHARE, &BATCH].into_iter().any(|script| std::ptr::eq(self.script, script))
    }

    /// The same call with the script's text instead of its hash, which also loads the script.
    pub(crate) fn to_eval(&self) -> Cmd {
        let mut command = redis::cmd("EVAL");
        command.arg(&*self.script.text());
        for argument in self.command.args_iter().skip(2) {
            if let Arg::Simple(word) = argument {
                command.arg(word);
            }
        }
        command
    }
}
