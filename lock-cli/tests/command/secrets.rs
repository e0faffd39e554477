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
    "run URL true",
    "-vv run a --info URL -- LEASEHOLD status a",
    "run a --info URL -- LEASEHOLD list --json",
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
    let login = ["", "app"][seed % 2];
    format!("redis+unix://{login}:{password}@{socket}")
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
    (1..14).for_each(try_all_positions);
}

#[test]
fn ordinary_names_and_published_values_are_printed_whole() {
    let sandbox = Sandbox::new();
    let (name, value) = ("user:alice@example.com:cart/?token=a", "redis://:shared@h\u{7f}\u{9b}\u{202e}");
    let script = r#"$LEASEHOLD list; $LEASEHOLD leader "$LEASEHOLD_NAME"; $LEASEHOLD leader --json "$LEASEHOLD_NAME""#;
    let result = sandbox.exec(&["elect", "--value", value, name, "sh", "-c", script]);
    let lines: Vec<_> = result.out.lines().collect();
    assert!(lines[0].starts_with(name) && lines[1].starts_with("redis://:shared@h"), "{result:?}");
    let json: serde_json::Value = lines[2].parse().unwrap();
    assert_eq!((json["name"].as_str(), json["value"].as_str()), (Some(name), Some(value)));
    assert!(lines[2].is_ascii(), "{result:?}");
    assert!(!sandbox.exec(&["-vv", "run", "a\u{202e}", "true"]).err.contains('\u{202e}'));
}

#[test]
fn refused_setting_is_named_and_not_quoted() {
    let sandbox = Sandbox::initialized();
    std::fs::write(sandbox.path("good.toml"), format!("[locks.a]\nurl = {:?}", sandbox.store())).unwrap();
    for secret in ["S3c", "S3c.S3c", "/S3c", "app:S3c@localhost", "app:S3c@tcp(h:1)/db", "PASSWORD=S3c"] {
        for (line, named) in [
            ("SECRET", "position 1"),
            ("realm SECRET", "position 2"),
            ("--store SECRET list", "store"),
            ("--move-from SECRET list", "store"),
            ("--config SECRET list", "--config"),
            ("--config good.toml --profile SECRET list", "unknown lock profile"),
        ] {
            let result = sandbox.exec(&line.replace("SECRET", secret).split(' ').collect::<Vec<_>>());
            assert_hidden(&result, line, secret);
            assert!(result.err.contains(named) || secret.contains(['=', '(']), "{line} with {secret}: {result:?}");
        }
        for key in ["url = 'memory:'\npassword-file", "url", "url-env", "store", "move-from", "purpose", "ttl"] {
            std::fs::write(sandbox.path("c.toml"), format!("[locks.a]\n{key} = {secret:?}")).unwrap();
            assert_hidden(&sandbox.exec(&["--config", "c.toml", "doctor", "--json"]), key, secret);
        }
    }
}

#[test]
fn program_that_cannot_run_is_shown_without_its_arguments() {
    let sandbox = Sandbox::new();
    for (program, shown) in [("PGPASSWORD=S3c", "PGPASSWORD=…:"), ("mysql -pS3c", "mysql …:")] {
        let result = sandbox.exec(&["run", "job", "--", program]);
        assert!(result.err.contains(&format!("cannot run {shown}")) && !result.err.contains("S3c"), "{result:?}");
    }
}

#[test]
fn failed_job_is_reported_under_its_name_and_id() {
    let sandbox = Sandbox::new();
    for name in ["user:alice@example.com:cart", "app:1.2@sha256:ab12", "backup:root@/home", "s3://b/passenger_count=2"]
    {
        sandbox.exec(&["run", "--once-for", name, name, "false"]);
        let check = sandbox.exec(&["jobs", "--check", name]);
        assert!(check.err.matches(name).count() >= 2 && !check.err.contains("***"), "{check:?}");
        assert_eq!(sandbox.exec(&["jobs", "--json", name]).json()[0]["name"], name);
    }
    for id in ["https://app:S3c@h/a.csv", "https://h/a.csv?token=S3c"] {
        sandbox.exec(&["run", "--once-for", id, "import", "false"]);
        assert_hidden(&sandbox.exec(&["jobs", "--check", "import"]), "an ID", id);
    }
}

#[test]
fn inherited_move_without_its_password_is_refused() {
    let sandbox = Sandbox::new();
    let mut nested = sandbox.leasehold(&["run", "job", "true"]);
    nested.env("LEASEHOLD_OUTER_MOVE_TO", sandbox.store()).env("LEASEHOLD_OUTER_MOVE_FROM", "nostore://app:***@h");
    let result = CommandOutput::of(nested.output().unwrap());
    assert!(result.code == Some(78) && result.err.contains("set LEASEHOLD_MOVE_FROM"), "{result:?}");
}

#[cfg(feature = "redis")]
#[test]
fn password_of_the_old_store_stays_out_of_the_environment() {
    let server = lock_testkit::RedisServer::start(&["--user", "app", "on", ">S3c", "~*", "&*", "+@all"]);
    let old = crate::command::sandbox::with_long_timeouts(server.url().replace("://", "://app:S3c@"));
    let sandbox = Sandbox::new();
    assert_eq!(sandbox.exec(&["acquire", "--store", &old, "--ttl", "1h", "job"]).code, Some(0));

    let environment = sandbox.exec(&["run", "--move-from", &old, "outer", "env"]);
    assert_eq!(environment.code, Some(0), "{environment:?}");
    assert_hidden(&environment, "--move-from", &old);

    let nested = "\"$LEASEHOLD\" run --try job true";
    assert_eq!(sandbox.run(&["--move-from", &old, "outer"], nested).end().code, Some(78));
    let mut with_variable = sandbox.leasehold(&["run", "outer", "sh", "-c", nested]);
    assert_eq!(with_variable.env("LEASEHOLD_MOVE_FROM", &old).output().unwrap().status.code(), Some(75));

    let encoded = format!("{old}&prefix=a%40b");
    assert_eq!(sandbox.exec(&["acquire", "--store", &encoded, "--ttl", "1h", "job"]).code, Some(0));
    assert_eq!(with_variable.env("LEASEHOLD_MOVE_FROM", &encoded).output().unwrap().status.code(), Some(75));
}

#[tokio::test]
async fn stored_name_with_a_secret_stays_reachable_and_hidden() {
    let sandbox = Sandbox::new();
    let name = "postgres://app:S3c@db/orders";
    let locks = leasehold::connect(sandbox.store()).await.unwrap();
    let _guard = locks.lock(name).acquire().await.unwrap();
    for args in [&["list"][..], &["list", "--json"], &["status", name], &["break", "--now", name]] {
        let result = sandbox.exec(args);
        assert_eq!(result.code, Some(0), "{result:?}");
        assert_hidden(&result, args[0], name);
    }
    assert_eq!(sandbox.exec(&["status", name]).out, "free\n");
}
