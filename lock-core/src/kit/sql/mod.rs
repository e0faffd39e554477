//! Helpers for this workspace's SQL stores. Each name has a row that records its holder, plus one row per
//! shared holder.

mod borrowed;
mod client;
mod fail_over;
mod home;
mod parameters;
pub(crate) mod pools;
mod prune_trigger;
mod row_name;
mod synonyms;
mod tls_mode;

pub use self::borrowed::{check_pool_size, close_with_pool, connections_finding, pool_closed};
pub use self::client::{Client, Lent};
pub use self::fail_over::FailOver;
pub use self::home::{Home, LeaseTable};
pub use self::parameters::with_literals;
pub use self::pools::{Loan, Pools};
pub use self::prune_trigger::PruneTrigger;
pub use self::row_name::{before_first, name_of_row, row_name, row_name_of};
pub use self::synonyms::with_own_keys;
pub use self::tls_mode::TlsMode;
