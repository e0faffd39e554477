//! Profiles that the `config` library loads.

use config::{Environment, File};
use leasehold::Locks;

async fn open_reports() -> Result<Locks, Box<dyn std::error::Error>> {
    let settings = config::Config::builder()
        .add_source(File::with_name("service.toml"))
        .add_source(Environment::with_prefix("APP").prefix_separator("_").separator("__"))
        .build()?;
    let profiles: leasehold::Config = settings.try_deserialize()?;
    Ok(profiles.connect(&leasehold::registry(), "reports")?.await?)
}

// End of the recipe.

use std::path::Path;
use std::process::Command;
use std::time::Duration;
use std::{env, fs};

use lock_testkit::RedisServer;

/// Set in the child process, which plays the service: the lock that it leaves in its store.
const LOCK_VARIABLE: &str = "LEASEHOLD_TEST_LOCK";

/// Runs the service in a process of its own, because it reads the environment and the working directory.
fn run_service(directory: &Path, lock: &str, variables: &[(&str, &str)]) {
    let mut service = Command::new(env::current_exe().unwrap());
    service.args(["--exact", "recipes::profiles::variables_override_the_file"]).current_dir(directory);
    let output = service.env(LOCK_VARIABLE, lock).envs(variables.iter().copied()).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
}

async fn is_held(url: &str, lock: &str) -> bool {
    let locks = leasehold::connect(url).await.unwrap();
    !locks.inspect(lock).await.unwrap().is_empty()
}

#[tokio::test]
async fn variables_override_the_file() {
    if let Ok(name) = env::var(LOCK_VARIABLE) {
        let lock = open_reports().await.unwrap().lock(name).hold_at_least(Duration::from_secs(600));
        return lock.run(async |_| ()).await.unwrap();
    }

    let protected = RedisServer::start(&["--user", "app", "on", ">secret", "~*", "&*", "+@all"]);
    let directory = tempfile::tempdir().unwrap();
    let secret = directory.path().join("secret");
    fs::write(&secret, "secret\n").unwrap();
    let guide = include_str!("../../docs/guides/configuration.md");
    let printed = guide.split("```").find_map(|block| block.strip_prefix("toml\n")).unwrap();
    assert!(printed.contains("redis://app@10.0.0.1"), "the guide's first profile has another URL: {printed}");
    let settings = printed.replace("redis://app@10.0.0.1", &protected.url().replace("//", "//app@"));
    fs::write(directory.path().join("service.toml"), settings).unwrap();

    let password_file = ("APP_LOCKS__REPORTS__PASSWORD_FILE", secret.to_str().unwrap());
    run_service(directory.path(), "first", &[password_file]);
    assert!(is_held(&protected.url(), "first").await);

    // This server would refuse a client that sent the password.
    let open = RedisServer::start(&[]);
    run_service(directory.path(), "second", &[password_file, ("LEASEHOLD_LOCKS_REPORTS_URL", &open.url())]);
    assert!(is_held(&open.url(), "second").await);
    assert!(!is_held(&protected.url(), "second").await);
}
