//! `leasehold completions` and `generate`.

use std::path::PathBuf;

use clap::Args;
use clap_complete::Shell;

#[derive(Debug, Args)]
pub(crate) struct Completions {
    /// Shell that will load the script
    #[arg(value_name = "SHELL")]
    pub(crate) shell: Shell,
}

#[derive(Debug, Args)]
pub(crate) struct Generate {
    /// Output directory; created if missing
    #[arg(value_name = "FOLDER")]
    pub(crate) folder: PathBuf,
}
