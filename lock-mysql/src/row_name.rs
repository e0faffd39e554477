//! The names of rows.

use lock_core::kit::sql;
use lock_core::{Claim, Holder};

use crate::statement::Value;

/// The row name of what this claim asks for, as a value.
pub(crate) fn row_name_of(claim: &Claim) -> Value {
    Value::text(sql::row_name_of(claim))
}

/// The row name and holder of this claim. One holder can have several names.
pub(crate) fn lease_of(claim: &Claim) -> (String, Holder) {
    (sql::row_name_of(claim), claim.holder())
}
