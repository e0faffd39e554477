//! Tests that the documentation and the deployment files use only existing commands and options.

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};

use clap::{CommandFactory as _, Parser as _};

use super::{Cli, remove_second_dashes};

/// Extracts the `leasehold` command lines from a console session, script, systemd unit or crontab.
fn commands_in_text(text: &str) -> Vec<Vec<String>> {
    let lines = text.lines().filter(|line| !line.trim_start().starts_with(['#', '|', '*'])).filter_map(|line| {
        let (before, command) = line.split_at(line.find("leasehold ")?);
        let is_command = before.is_empty() || before.ends_with(['/', ' ', '(', '"']);
        // A script may wrap the command in `$(…)`.
        let command = if before.ends_with('(') { command.trim_end_matches(')') } else { command };
        let command = command.split(" |").next()?;
        if is_command { shlex::split(command) } else { None }
    });
    lines.collect()
}

/// Extracts the command lines from YAML `command: [...]` lists.
fn commands_in_yaml(text: &str) -> Vec<Vec<String>> {
    let lists = text.split("command: [").skip(1).filter_map(|list| list.split_once(']'));
    lists.map(|(list, _)| serde_json::from_str(&format!("[{list}]")).unwrap()).collect()
}

/// Returns the shell code blocks of a Markdown page, including indented ones.
fn shell_blocks(page: &str) -> String {
    let page = page.lines().map(str::trim_start).collect::<Vec<_>>().join("\n");
    let blocks = page.split("\n```").skip(1).step_by(2).filter_map(|block| block.split_once('\n'));
    blocks
        .filter(|(language, _)| ["", "console", "sh"].contains(language))
        .map(|(_, code)| format!("{code}\n"))
        .collect()
}

/// The files and directories in a directory, which is absolute or relative to the repository.
fn entries(directory: impl AsRef<Path>) -> Vec<PathBuf> {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(directory);
    fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()).collect()
}

/// The files in a directory and all its subdirectories.
fn files(directory: impl AsRef<Path>) -> Vec<PathBuf> {
    entries(directory).into_iter().flat_map(|path| if path.is_dir() { files(path) } else { vec![path] }).collect()
}

/// Returns the parse error of a command line, if any. `${day}` is replaced by a date and other variables by a holder
/// ID, and ellipses are removed.
fn parse_error(file: &Path, words: &[String]) -> Option<String> {
    let args = words.iter().map(|word| {
        let word = word.replace("${day}", "2026-03-20");
        if word.starts_with('$') {
            OsString::from("00000000000000000000000000000001")
        } else {
            word.replace('…', "").into()
        }
    });
    let mut args: Vec<_> = args.collect();
    let parsed = remove_second_dashes(&mut args).map_err(|failure| format!("{failure:?}"));
    let parsed = parsed.and_then(|()| Cli::try_parse_from(args).map_err(|error| error.to_string()));
    parsed.err().map(|error| format!("{}: {words:?}: {error}", file.display()))
}

/// Returns false if the command needs a feature that is off.
fn is_built(words: &[String]) -> bool {
    let optional = [("serve", cfg!(feature = "serve")), ("torture", cfg!(feature = "torture"))];
    optional.iter().all(|(name, is_on)| *is_on || words.get(1).is_none_or(|verb| verb != name))
}

#[test]
fn deployment_files_use_valid_commands() {
    let has_no_commands = |file: &PathBuf| {
        ["Dockerfile", "kubernetes-role.yaml", "kubernetes-named-role.yaml", "nats-users.conf", "s3-policy.json"]
            .iter()
            .any(|name| file.ends_with(name))
            || file.extension().is_some_and(|of| of == "timer")
            || file.parent().is_some_and(|directory| directory.ends_with("read-only"))
    };
    for file in files("docs/deploy").into_iter().filter(|file| !has_no_commands(file)) {
        let text = fs::read_to_string(&file).unwrap();
        let commands = [commands_in_text(&text), commands_in_yaml(&text)].concat();
        assert!(!commands.is_empty(), "{}", file.display());
        let mut built = commands.iter().filter(|words| is_built(words));
        assert_eq!(built.find_map(|words| parse_error(&file, words)), None);
    }
}

#[test]
fn documentation_uses_valid_commands() {
    let pages = [entries(""), files("docs")].concat();
    let mut commands = 0;
    let mut errors = Vec::new();
    for page in pages.into_iter().filter(|file| file.extension().is_some_and(|ending| ending == "md")) {
        let lines = commands_in_text(&shell_blocks(&fs::read_to_string(&page).unwrap()));
        // Skip synopses, which contain `[OPTIONS]`.
        for words in lines.iter().filter(|words| !words.iter().any(|word| word.starts_with('['))) {
            if is_built(words) {
                errors.extend(parse_error(&page, words));
            }
            commands += 1;
        }
    }
    assert!(errors.is_empty() && commands > 40, "{commands} commands: {}", errors.join("\n"));
}

#[test]
fn command_lines_of_the_last_release_are_valid() {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/compat/command-lines.txt");
    let commands = commands_in_text(&fs::read_to_string(&file).unwrap());
    assert!(commands.len() > 90, "{} commands", commands.len());
    let built = commands.iter().filter(|words| is_built(words));
    let errors: Vec<_> = built.filter_map(|words| parse_error(&file, words)).collect();
    assert!(errors.is_empty(), "{}", errors.join("\n"));
}

#[test]
fn every_command_accepts_the_global_options() {
    let mut cli = Cli::command().disable_help_subcommand(true);
    cli.build();
    let globals: Vec<_> = cli.get_arguments().filter(|arg| arg.is_global_set()).map(|arg| arg.get_long()).collect();
    assert!(globals.contains(&Some("store")), "{globals:?}");
    for command in cli.get_subcommands().flat_map(|command| command.get_subcommands().chain([command])) {
        for option in &globals {
            assert!(command.get_arguments().any(|arg| arg.get_long() == *option), "{command} lacks {option:?}");
        }
    }
}
