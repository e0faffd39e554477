//! `leasehold generate`.

use std::path::PathBuf;

use clap::Args;

#[derive(Debug, Args)]
pub(crate) struct Generate {
    /// Output directory; created if missing
    #[arg(value_name = "FOLDER")]
    pub(crate) folder: PathBuf,
}
