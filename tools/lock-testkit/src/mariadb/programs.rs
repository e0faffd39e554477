//! [`Programs`]: the programs, options and initial data of MariaDB or of a MySQL release.

use std::fs;
use std::path::{Path, PathBuf};

use tempfile::TempDir;

use crate::Release;
use crate::postgres::{Template, run, unprivileged};

/// Debian's MariaDB, or a MySQL release.
#[derive(Clone, Copy, Debug)]
pub(super) struct Programs(pub(super) Option<Release>);

/// Creates the tests' administrator and database.
const INIT: &str = "create user if not exists root@'127.0.0.1' identified by '';
grant all privileges on *.* to root@'127.0.0.1' with grant option;
create database if not exists locks;
";

/// Options that differ from MariaDB's defaults. Data is kept on tmpfs, so the redo log is small and O_DIRECT
/// is unavailable. Many parallel servers would exceed the kernel's limit on asynchronous I/O.
const MARIADB_OPTIONS: [&str; 3] =
    ["--innodb-log-file-size=8M", "--innodb-flush-method=fsync", "--innodb-use-native-aio=off"];

/// The same for MySQL, whose X plugin would listen on a fixed port.
const MYSQL_OPTIONS: [&str; 3] = ["--innodb-redo-log-capacity=16M", "--innodb-use-native-aio=off", "--mysqlx=off"];

impl Programs {
    pub(super) fn selected() -> Programs {
        Programs(Release::selected(&[Release::MySql84, Release::MySql9]))
    }

    pub(super) fn server(self) -> PathBuf {
        self.0.map_or_else(|| "/usr/sbin/mariadbd".into(), |release| release.program("mysqld"))
    }

    pub(super) fn client(self) -> PathBuf {
        self.0.map_or_else(|| "mariadb".into(), |release| release.program("mysql"))
    }

    /// The first options of a server on the data in `folder`.
    pub(super) fn options(self, folder: &Path) -> Vec<String> {
        let base = self.0.map_or_else(|| "/usr".into(), Release::directory);
        // A starting server removes all temporary tables in its tmpdir, so each needs its own.
        let paths = [("basedir", base), ("datadir", folder.join("data")), ("tmpdir", folder.to_owned())];
        let paths = paths.map(|(option, path)| format!("--{option}={}", path.display()));
        let others = if self.0.is_some() { MYSQL_OPTIONS } else { MARIADB_OPTIONS };
        ["--no-defaults".to_owned()].into_iter().chain(paths).chain(others.map(str::to_owned)).collect()
    }

    /// Returns a directory with the data of a new server, copied from a template.
    #[track_caller]
    pub(super) fn new_data(self) -> TempDir {
        static MARIADB: Template = Template::new();
        static MYSQL_84: Template = Template::new();
        static MYSQL_9: Template = Template::new();
        let template = match self.0 {
            None => &MARIADB,
            Some(Release::MySql84) => &MYSQL_84,
            Some(_) => &MYSQL_9,
        };
        template.copy(|folder| self.initialize(folder.path()))
    }

    /// The option that runs [`INIT`] at each start of MariaDB, whose installer cannot create users. MySQL runs
    /// it only once, because each run would be a transaction that the server's group does not have.
    pub(super) fn start_option(self, folder: &Path) -> Option<String> {
        self.0.is_none().then(|| init_option(folder))
    }

    #[track_caller]
    fn initialize(self, folder: &Path) {
        if self.0.is_none() {
            let mut install = unprivileged(Path::new("/usr/bin/mariadb-install-db"));
            install.args(self.options(folder)).args(["--skip-test-db", "--auth-root-authentication-method=normal"]);
            return run(&mut install);
        }
        let mut initialize = unprivileged(&self.server());
        run(initialize.args(self.options(folder)).arg("--initialize-insecure").arg(init_option(folder)));
        // Each copy then generates its own server UUID.
        fs::remove_file(folder.join("data/auto.cnf")).expect("the server's UUID");
    }
}

fn init_option(folder: &Path) -> String {
    let file = folder.join("init.sql");
    fs::write(&file, INIT).expect("statements for the start");
    format!("--init-file={}", file.display())
}
