//! [`Release`]: current server releases, which the full tier tests beside Debian's.

use std::cell::Cell;
use std::env;
use std::path::{Path, PathBuf};

/// A current server release that `./test.sh --install --full` installs.
///
/// Servers are Debian's by default. A test chooses a release with [`Release::select`]. The variable
/// `LEASEHOLD_SERVER`, set to a release's [`name`](Release::name), chooses one for a whole program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Release {
    /// etcd 3.7.
    Etcd37,
    /// MySQL 8.4, instead of MariaDB.
    MySql84,
    /// MySQL 9, instead of MariaDB.
    MySql9,
    /// PostgreSQL 18.
    Postgres18,
    /// Redis 8.
    Redis8,
    /// Valkey 9, instead of Redis.
    Valkey9,
    /// ZooKeeper 3.9.
    ZooKeeper39,
    /// Kubernetes 1.34, which Debian does not have.
    Kubernetes134,
    /// MinIO of 2025, which Debian does not have.
    Minio2025,
    /// Azurite 3.35, which Debian does not have.
    Azurite335,
    /// NATS 2.15. Debian's is too old.
    Nats215,
    /// NATS 2.10.23, the oldest that the store accepts.
    Nats210,
    /// MongoDB 8, which Debian does not have.
    MongoDb8,
    /// MongoDB 5.0, the oldest that the store accepts.
    MongoDb50,
    /// Kvrocks 2.14, for [`RedisServer::kvrocks`](crate::RedisServer::kvrocks).
    Kvrocks214,
    // Add new variants last. Otherwise the numbers that `as` gives for the released ones would change.
}

const NAMES: [(Release, &str); 15] = [
    (Release::Etcd37, "etcd-3.7"),
    (Release::MySql84, "mysql-8.4"),
    (Release::MySql9, "mysql-9"),
    (Release::Postgres18, "postgres-18"),
    (Release::Redis8, "redis-8"),
    (Release::Valkey9, "valkey-9"),
    (Release::ZooKeeper39, "zk-3.9"),
    (Release::Kubernetes134, "kubernetes-1.34"),
    (Release::Minio2025, "minio-2025"),
    (Release::Azurite335, "azurite-3.35"),
    (Release::Nats215, "nats-2.15"),
    (Release::Nats210, "nats-2.10"),
    (Release::MongoDb8, "mongodb-8"),
    (Release::MongoDb50, "mongodb-5.0"),
    (Release::Kvrocks214, "kvrocks-2.14"),
];

thread_local! {
    static SELECTED: Cell<Option<Release>> = const { Cell::new(None) };
}

impl Release {
    /// Its name, such as `mysql-8.4`.
    pub fn name(self) -> &'static str {
        NAMES.iter().find(|(release, _)| *release == self).expect("BUG: every release has a name").1
    }

    /// Runs `start`. The servers that it creates on this thread are of this release, also after a restart.
    pub fn select<T>(self, start: impl FnOnce() -> T) -> T {
        let before = SELECTED.replace(Some(self));
        let started = start();
        SELECTED.set(before);
        started
    }

    /// The release that a new server should use, if one of these is selected.
    ///
    /// # Panics
    ///
    /// If `LEASEHOLD_SERVER` names no release.
    pub fn selected(among: &[Release]) -> Option<Release> {
        let by_variable = || {
            let name = env::var("LEASEHOLD_SERVER").ok().filter(|name| !name.is_empty())?;
            let found = NAMES.iter().find(|(_, known)| *known == name);
            Some(found.unwrap_or_else(|| panic!("LEASEHOLD_SERVER={name} is not one of {:?}", NAMES.map(|n| n.1))).0)
        };
        SELECTED.get().or_else(by_variable).filter(|release| among.contains(release))
    }

    /// Its directory, with programs in `bin`, or ZooKeeper's libraries in `jars`.
    ///
    /// # Panics
    ///
    /// If it is not installed.
    pub fn directory(self) -> PathBuf {
        let directory = self.location();
        assert!(
            directory.join("installed").exists(),
            "{} is missing; ./test.sh --install --full installs it",
            directory.display()
        );
        directory
    }

    /// The path of one of its programs.
    ///
    /// # Panics
    ///
    /// If the release is not installed.
    pub fn program(self, name: &str) -> PathBuf {
        self.directory().join("bin").join(name)
    }

    /// One of its programs if it is installed, and otherwise the one on `PATH`.
    pub(crate) fn program_or_on_path(self, name: &str) -> PathBuf {
        if self.location().join("installed").exists() { self.program(name) } else { name.into() }
    }

    fn location(self) -> PathBuf {
        // PostgreSQL does not run as root, and its user cannot read root's home.
        let cache = if rustix::process::getuid().is_root() { PathBuf::from("/var/cache") } else { user_cache() };
        cache.join("leasehold/servers").join(self.name())
    }
}

/// The user's cache directory.
pub(crate) fn user_cache() -> PathBuf {
    let cache = env::var_os("XDG_CACHE_HOME").map(PathBuf::from).filter(|folder| folder.is_absolute());
    cache.or_else(|| env::var_os("HOME").map(|home| Path::new(&home).join(".cache"))).unwrap_or_default()
}
