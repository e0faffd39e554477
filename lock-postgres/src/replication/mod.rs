//! Standbys: which of them could take over, and whether they have a commit.

mod commit;
mod record;
mod setting;
mod standbys;

pub(crate) use self::commit::confirm_commit;
pub(crate) use self::record::{record_hidden_sign, record_standby};
pub(crate) use self::standbys::{READ_SENDERS, READ_SIGNS, Senders, Standbys};
