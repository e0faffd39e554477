//! [`refuse_beside`]: settings that a connection of the program decides.

use crate::types::{Error, Result};

/// Checks that no setting is set that a connection of the program decides, which `own` names, as in
/// "your own pool"; `settings` has each with whether it is set.
///
/// # Errors
///
/// Invalid configuration for the first that is set.
pub fn refuse_beside(own: &str, settings: &[(&str, bool)]) -> Result<()> {
    match settings.iter().find(|(_, is_set)| *is_set) {
        None => Ok(()),
        Some((name, _)) => {
            let text = format!("{name} cannot be set when using {own}; leave it at its default");
            Err(Error::invalid_config(text))
        }
    }
}
