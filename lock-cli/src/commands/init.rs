//! `leasehold init`: makes what a store needs before it can be used.

use std::io::{self, IsTerminal as _};
use std::time::Duration;

use leasehold::Effect;

use crate::cli::{Init, StoreArgs};
use crate::failure::Failure;
use crate::{output, store};

/// Time limit for the server.
const INIT_TIMEOUT: Duration = Duration::from_secs(60);

/// Makes what the store of the command line, or at the URL of its own, needs; or prints the statements that
/// make it.
pub(crate) async fn run(args: Init, store_args: &StoreArgs) -> Result<(), Failure> {
    let url = store::chosen(&store_args.or_at(args.url.as_ref()))?.store_url()?;
    let registry = leasehold::registry();
    let Some(script) = registry.init_script(&url)? else {
        // Nothing is printed: what is read as statements must be statements.
        output::print_notice(&format!("{url} needs no initialization"));
        return Ok(());
    };
    if args.print {
        return output::print(script.trim_end());
    }
    let late = |_| leasehold::Error::no_answer(&url, INIT_TIMEOUT, Effect::None);
    tokio::time::timeout(INIT_TIMEOUT, registry.init(&url)).await.map_err(late)??;
    if io::stderr().is_terminal() {
        output::print_notice(&format!("{url} is initialized"));
    }
    Ok(())
}
