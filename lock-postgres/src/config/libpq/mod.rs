//! Connection settings as libpq reads them: from the URL, a service file, the environment and default files.
//!
//! sqlx knows only some of them, and ignores invalid values.

mod files;
mod parameters;
mod resolve;

pub(crate) use self::files::password_from_file;
pub(crate) use self::parameters::{Parameters, hosts, known_keys, with_own_keys};
pub(crate) use self::resolve::resolve;
