//! Arguments of `move`.

use clap::Args;

#[derive(Debug, Args)]
pub(crate) struct Move {
    /// Cover only the names that start with this prefix
    #[arg(long, value_name = "PREFIX", default_value = "", hide_default_value = true)]
    pub(crate) prefix: String,
    /// Copy from the new store to the old one, to undo a move
    #[arg(long)]
    pub(crate) back: bool,
    /// Only compare the stores
    #[arg(long)]
    pub(crate) read_only: bool,
    /// Print a JSON object
    #[arg(long)]
    pub(crate) json: bool,
}
