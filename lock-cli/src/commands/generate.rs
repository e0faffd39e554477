//! `leasehold completions` and `generate`: shell completions and man pages.

use std::path::Path;
use std::{fs, io};

use clap::{Command, CommandFactory as _, ValueHint};
use clap_complete::{Generator as _, Shell};
use clap_mangen::Man;
use clap_mangen::roff::{Roff, roman};

use crate::cli::{Cli, Completions, Generate, group_options};
use crate::failure::Failure;
use crate::output;

const NAME: &str = "leasehold";

/// The generated script does not complete the command after `--`.
const BASH_COMMAND_COMPLETION: &str = r#"
_leasehold_or_command() {
    local i
    for ((i = 1; i < COMP_CWORD; i++)); do
        if [[ ${COMP_WORDS[i]} == -- ]]; then
            COMPREPLY=()
            ((i + 1 < COMP_CWORD)) || COMPREPLY=($(compgen -c -- "$2"))
            return 0
        fi
    done
    _leasehold "$@"
}
complete -F _leasehold_or_command -o bashdefault -o default leasehold
"#;

/// Prints the completion script of one shell.
pub(crate) fn completions(args: &Completions) -> Result<(), Failure> {
    output::print_verbatim(script(args.shell).trim_end())
}

/// Writes a man page for each command, and completions for each shell.
pub(crate) fn run(args: &Generate) -> Result<(), Failure> {
    let write = || {
        fs::create_dir_all(&args.folder)?;
        for shell in [Shell::Bash, Shell::Zsh, Shell::Fish] {
            fs::write(args.folder.join(shell.file_name(NAME)), script(shell))?;
        }
        let mut cli = group_options(Cli::command()).disable_help_subcommand(true);
        cli.build();
        write_pages(&cli, &args.folder)
    };
    write().map_err(|error| Failure::output(&error))
}

fn script(shell: Shell) -> String {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut with_hints(Cli::command()), NAME, &mut script);
    String::from_utf8_lossy(&script).into_owned() + if shell == Shell::Bash { BASH_COMMAND_COMPLETION } else { "" }
}

/// Without a hint, shells offer file names for every value.
fn with_hints(command: Command) -> Command {
    let command = command.mut_args(|arg| {
        let is_text = arg.get_action().takes_values()
            && arg.get_value_hint() == ValueHint::Unknown
            && arg.get_possible_values().is_empty();
        if arg.is_trailing_var_arg_set() {
            arg.value_hint(ValueHint::CommandWithArguments)
        } else if is_text {
            arg.value_hint(ValueHint::Other)
        } else {
            arg
        }
    });
    command.mut_subcommands(with_hints)
}

fn write_pages(command: &Command, folder: &Path) -> io::Result<()> {
    for subcommand in command.get_subcommands().filter(|subcommand| !subcommand.is_hide_set()) {
        write_pages(subcommand, folder)?;
    }
    let mut command = command.clone();
    let notes = command.get_after_long_help().or(command.get_after_help()).map(ToString::to_string).unwrap_or_default();
    let usage = command.render_usage().to_string().replace("Usage: ", "");
    let man = Man::new(command.override_usage(usage).after_help(None::<&str>).after_long_help(None::<&str>));
    let man = man.source(concat!("leasehold ", env!("CARGO_PKG_VERSION")));
    let mut page = Vec::new();
    man.render(&mut page)?;
    page.extend(sections(&notes).to_roff().into_bytes());
    fs::write(folder.join(man.get_filename()), page)
}

/// Turns each paragraph below the options, such as "Exit codes:", into a section that keeps its lines.
fn sections(notes: &str) -> Roff {
    let mut roff = Roff::new();
    for paragraph in notes.split_terminator("\n\n") {
        let (heading, body) = paragraph.split_once(":\n").unwrap_or(("Notes", paragraph));
        roff.control("SH", [heading.to_uppercase().as_str()]).control("nf", []);
        for line in body.lines() {
            roff.text([roman(line.strip_prefix("  ").unwrap_or(line))]);
        }
        roff.control("fi", []);
    }
    roff
}
