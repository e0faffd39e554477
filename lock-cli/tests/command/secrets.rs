//! No output shows a password, wherever the user has put it.

use crate::command::sandbox::{CommandOutput, Sandbox};

/// Positions of `URL` on a command line or in a variable.
const LINES: [&str; 22] = [
    "URL",
    "--store URL list",
    "--config URL list",
    "--config good.toml --profile URL list",
    "doctor --json URL",
    "init URL",
    "prune URL",
    "realm URL",
    "status a URL",
    "status --json URL",
    "leader URL",
    "clear URL URL",
    "-vv run URL --info URL -- LEASEHOLD list",
    "run URL -- LEASEHOLD list --json",
    "run URL -- LEASEHOLD run --try URL true",
    "run a URL",
    "fence show --file URL",
    "fence run --file f --name URL --token URL true",
    "LEASEHOLD_STORE=URL list",
    "LEASEHOLD_LOG=URL list --json",
    "LEASEHOLD_SEQUENCER=URL fence run --file f true",
    "LEASEHOLD_LOCKS_A_URL=URL --config good.toml list",
];

/// Positions of `URL` in a configuration file.
const FILES: [&str; 16] = [
    "locks = URL",
    "[locks]\nurl = URL",
    "[locks.URL]\n[locks.b]",
    "[locks.a]\nURL = 1",
    "[locks.a]\nurl = URL",
    "[locks.a]\nurl = [URL]",
    "[locks.a]\nurl-env = URL",
    "[locks.a]\nstore = URL",
    "[locks.a]\nstore = { scheme = URL }",
    "[locks.a]\nstore = { scheme = 'memory', hosts = URL }",
    "[locks.a]\nstore = { scheme = 'memory', path = URL, keys = { k = URL } }",
    "[locks.a]\nurl = 'memory:'\npassword-file = URL",
    "[locks.a]\nttl = URL",
    "[locks.a]\npurpose = URL",
    "[locks.a]\nrequire = URL",
    "[locks.a]\nrequire = { offers = [URL] }",
];

/// The URL for a seed. Each form is refused before connecting, or names a missing socket in the sandbox.
fn url(sandbox: &Sandbox, seed: usize) -> String {
    let socket = sandbox.path("none").display().to_string();
    let password = format!("S3c{}S3c", ["", " ", "@", "\"", "#", ":", "\\"][seed % 7]);
    [
        format!("redis+unix://:{password}@{socket}"),
        format!("redis+unix:/:{password}@{socket}"),
        format!("jdbc:sqlite:{socket}?Pwd={password}"),
        format!("app:{password}@unix({socket})/db"),
        format!("host={socket} dbname=db password='{password}'"),
    ][seed % 5]
        .clone()
}

fn assert_hidden(result: &CommandOutput, position: &str, url: &str) {
    assert!(!result.out.contains("S3c") && !result.err.contains("S3c"), "{position} with {url}: {result:?}");
    assert!(!result.out.is_empty() || !result.err.is_empty(), "{position} printed nothing");
}

fn try_all_positions(seed: usize) {
    let sandbox = Sandbox::initialized();
    std::fs::write(sandbox.path("good.toml"), format!("[locks.a]\nurl = {:?}", sandbox.store())).unwrap();
    for (at, line) in LINES.iter().enumerate() {
        let url = url(&sandbox, seed + at);
        let mut command = sandbox.leasehold(&[]);
        for word in line.split(' ') {
            match (word, word.strip_suffix("=URL")) {
                (_, Some(variable)) => command.env(variable, &url),
                ("URL", _) => command.arg(&url),
                ("LEASEHOLD", _) => command.arg(assert_cmd::cargo::cargo_bin!("leasehold")),
                _ => command.arg(word),
            };
        }
        assert_hidden(&CommandOutput::of(command.output().unwrap()), line, &url);
    }
    for (at, file) in FILES.iter().enumerate() {
        let url = url(&sandbox, seed + at);
        std::fs::write(sandbox.path("c.toml"), file.replace("URL", &format!("{url:?}"))).unwrap();
        assert_hidden(&sandbox.exec(&["--config", "c.toml", "doctor", "--json"]), file, &url);
    }
}

#[test]
fn secret_url_is_hidden_in_every_position() {
    try_all_positions(0);
}

#[test]
#[ignore = "full tier"]
fn every_secret_url_form_is_hidden_in_every_position() {
    (1..35).for_each(try_all_positions);
}

#[test]
fn ordinary_names_and_published_values_are_printed_whole() {
    let sandbox = Sandbox::new();
    let (name, value) = ("user:alice@example.com/?token=a", "redis://:shared@h\u{7f}\u{9b}\u{202e}");
    let script = r#"$LEASEHOLD list; $LEASEHOLD leader "$LEASEHOLD_NAME"; $LEASEHOLD leader --json "$LEASEHOLD_NAME""#;
    let result = sandbox.exec(&["elect", "--value", value, name, "sh", "-c", script]);
    let lines: Vec<_> = result.out.lines().collect();
    assert!(lines[0].starts_with(name) && lines[1].starts_with("redis://:shared@h"), "{result:?}");
    let json: serde_json::Value = lines[2].parse().unwrap();
    assert_eq!((json["name"].as_str(), json["value"].as_str()), (Some(name), Some(value)));
    assert!(lines[2].is_ascii(), "{result:?}");
    assert!(!sandbox.exec(&["-vv", "run", "a\u{202e}", "true"]).err.contains('\u{202e}'));
}
