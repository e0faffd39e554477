//! Builds the manual's application whose own features choose the stores.

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use lock_testkit::RedisServer;

/// Returns the section's block in this language.
fn printed(language: &str) -> &'static str {
    let page = include_str!("../../docs/reference/features.md");
    let (_, section) = page.split_once("## Choose stores with your own features").unwrap();
    section.split("```").find_map(|block| block.strip_prefix(language)).unwrap()
}

fn write_application(directory: &Path) {
    let root = env!("CARGO_MANIFEST_DIR");
    let package =
        "[package]\nname = 'host-own-features'\nedition = '2024'\n[workspace]\n[profile.dev]\ndebug = false\n";
    let dependencies = printed("toml").replace("../leasehold", root);
    fs::write(directory.join("Cargo.toml"), format!("{package}{dependencies}")).unwrap();
    fs::copy(Path::new(root).join("Cargo.lock"), directory.join("Cargo.lock")).unwrap();
    fs::create_dir(directory.join("src")).unwrap();
    fs::write(directory.join("src/main.rs"), printed("rust,no_run")).unwrap();
}

fn run(directory: &Path, options: &[&str], url: &str) -> Output {
    let target = Path::new(env!("CARGO_TARGET_TMPDIR")).parent().unwrap();
    let mut cargo = Command::new("cargo");
    cargo.args(["run", "--quiet"]).args(options).current_dir(directory);
    cargo.env("CARGO_TARGET_DIR", target).env("LOCKS_URL", url).output().unwrap()
}

#[test]
fn application_has_only_the_stores_of_its_features() {
    let directory = tempfile::tempdir().unwrap();
    write_application(directory.path());
    let server = RedisServer::start(&[]);
    let redis = server.url();
    let sqlite = format!("sqlite:{}/locks.db", directory.path().display());

    let builds = [
        (&[][..], &redis, &sqlite, "feature `sqlite`"),
        (&["--no-default-features", "--features", "sqlite"][..], &sqlite, &redis, "feature `redis`"),
    ];
    for (options, enabled, disabled, remedy) in builds {
        let served = run(directory.path(), options, enabled);
        assert_eq!(served.stdout, b"locked\n", "{served:?}");
        let refused = run(directory.path(), options, disabled);
        assert!(!refused.status.success(), "{refused:?}");
        assert!(String::from_utf8_lossy(&refused.stderr).contains(remedy), "{refused:?}");
    }
}
