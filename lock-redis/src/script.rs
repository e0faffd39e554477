//! [`Script`]: the Lua scripts.

/// The scripts. Each step of the contract is one script, so that nothing comes between its check
/// and its act. Names are passed as keys and everything else as arguments: no text of a user is
/// ever part of a script. A holder is passed as the prefix of its values, with the dot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Script {
    Request,
    Renew,
    Release,
    Batch,
    Inspect,
    Break,
    Raise,
    Realm,
    MoveCounter,
    Record,
    Share,
    RequestAll,
    RenewShares,
    ReleaseShare,
    RaiseShare,
    Convert,
    HandOver,
    Publish,
    InspectShares,
    RegisterSlot,
    ReadRuns,
    ReplaceRuns,
    MissingRights,
}

const READ: &str = include_str!("scripts/read.lua");
const COMPARE: &str = include_str!("scripts/compare.lua");
const NEXT_TOKEN: &str = concat!(include_str!("scripts/compare.lua"), include_str!("scripts/next_token.lua"));
/// Needs [`COMPARE`], which [`NEXT_TOKEN`] includes.
const OWNS: &str = include_str!("scripts/owns.lua");
const REQUEST: &str = include_str!("scripts/request.lua");
const REQUEST_SLOW: &str = include_str!("scripts/request_slow.lua");
const REQUEST_PARAMETERS: &str = "lock, counter, tombstone, holder, ttl, ending, known, new";
const RELEASE: &str = include_str!("scripts/release.lua");
const RELEASE_PARAMETERS: &str = "lock, owner, tombstone, ms";
/// Needs [`READ`].
const LEASE: &str = include_str!("scripts/lease.lua");

impl Script {
    pub(crate) const COUNT: usize = Script::MissingRights as usize + 1;

    /// The scripts that are loaded when a connection is made. The others, which few programs need, are
    /// loaded when they are first called.
    pub(crate) const AT_CONNECT: [Script; 9] = [
        Script::Request,
        Script::Renew,
        Script::Release,
        Script::Batch,
        Script::Inspect,
        Script::Raise,
        Script::Realm,
        Script::MoveCounter,
        Script::Record,
    ];

    /// The text of the script.
    pub(crate) fn text(self) -> String {
        match self {
            Script::Request => {
                let given = "KEYS[1], KEYS[2], KEYS[3], ARGV[1], ARGV[2], ARGV[3], ARGV[4], ARGV[5]";
                format!("local {REQUEST_PARAMETERS} = {given}\n{REQUEST}{READ}{NEXT_TOKEN}{REQUEST_SLOW}")
            }
            Script::Renew => [READ, include_str!("scripts/renew.lua")].concat(),
            Script::Release => {
                format!("local {RELEASE_PARAMETERS} = KEYS[1], ARGV[1], KEYS[2], ARGV[2]\n{COMPARE}{OWNS}{RELEASE}")
            }
            Script::Batch => {
                let request = request_function();
                let release = format!("local function release({RELEASE_PARAMETERS})\n{RELEASE}end\n");
                [READ, NEXT_TOKEN, OWNS, &request, &release, include_str!("scripts/batch.lua")].concat()
            }
            Script::Inspect => [READ, include_str!("scripts/inspect.lua")].concat(),
            Script::Break => [READ, LEASE, NEXT_TOKEN, include_str!("scripts/break.lua")].concat(),
            Script::Raise => [READ, COMPARE, include_str!("scripts/raise.lua")].concat(),
            Script::Realm => include_str!("scripts/realm.lua").to_owned(),
            Script::MoveCounter => [COMPARE, include_str!("scripts/move_counter.lua")].concat(),
            Script::RegisterSlot => include_str!("scripts/register_slot.lua").to_owned(),
            Script::Record => include_str!("scripts/record.lua").to_owned(),
            Script::Share => [READ, LEASE, NEXT_TOKEN, include_str!("scripts/share.lua")].concat(),
            Script::RequestAll => {
                [READ, LEASE, NEXT_TOKEN, &request_function(), include_str!("scripts/request_all.lua")].concat()
            }
            Script::RenewShares => [READ, LEASE, include_str!("scripts/renew_shares.lua")].concat(),
            Script::ReleaseShare => [READ, LEASE, COMPARE, OWNS, include_str!("scripts/release_share.lua")].concat(),
            Script::RaiseShare => [READ, LEASE, COMPARE, include_str!("scripts/raise.lua")].concat(),
            Script::Convert => [READ, LEASE, NEXT_TOKEN, include_str!("scripts/convert.lua")].concat(),
            Script::HandOver => [READ, NEXT_TOKEN, OWNS, include_str!("scripts/hand_over.lua")].concat(),
            Script::Publish => [READ, LEASE, include_str!("scripts/publish.lua")].concat(),
            Script::InspectShares => [READ, LEASE, include_str!("scripts/inspect_shares.lua")].concat(),
            Script::ReadRuns => include_str!("scripts/read_runs.lua").to_owned(),
            Script::ReplaceRuns => [READ, COMPARE, OWNS, include_str!("scripts/replace_runs.lua")].concat(),
            Script::MissingRights => include_str!("scripts/missing_rights.lua").to_owned(),
        }
    }

    /// The action of the script, for error texts.
    pub(crate) fn action(self) -> &'static str {
        match self {
            Script::Request | Script::RequestAll => "acquiring a lock",
            Script::Share => "acquiring a shared lock",
            Script::Renew | Script::RenewShares => "renewing",
            Script::Release => "releasing a lock",
            Script::ReleaseShare => "releasing a shared lock",
            Script::Batch => "acquiring and releasing locks",
            Script::Inspect | Script::InspectShares => "inspecting locks",
            Script::Break => "breaking a lock",
            Script::Raise | Script::RaiseShare => "raising a token",
            Script::Convert => "converting a lease",
            Script::HandOver => "handing over a lock",
            Script::Publish => "publishing a value",
            Script::Realm | Script::RegisterSlot => "reading the realm",
            Script::MoveCounter => "migrating a token counter",
            Script::Record => "accessing the quorum record",
            Script::ReadRuns => "reading run records",
            Script::ReplaceRuns => "writing a run record",
            Script::MissingRights => "checking this user's privileges",
        }
    }
}

/// [`REQUEST`] as a function. Needs [`READ`] and [`NEXT_TOKEN`].
fn request_function() -> String {
    format!("local function request({REQUEST_PARAMETERS})\n{REQUEST}{REQUEST_SLOW}end\n")
}
