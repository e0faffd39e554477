//! PostgreSQL with each source of a password, and MariaDB.

use lock_testkit::{MariaDb, PostgresServer, Proxy};

use crate::deployment::{Deployment, SecretFile, Settings, TIMEOUTS, drop_connections, password};

enum Source {
    PasswordFile,
    Pgpass,
    ServiceFile,
}

struct Postgres {
    server: PostgresServer,
    proxy: Proxy,
    source: Source,
    parameters: &'static str,
}

pub(crate) fn postgres(parameters: &'static str) -> impl Deployment {
    Postgres::start(Source::PasswordFile, parameters)
}

pub(crate) fn postgres_with_pgpass() -> impl Deployment {
    Postgres::start(Source::Pgpass, "")
}

pub(crate) fn postgres_with_service_file() -> impl Deployment {
    Postgres::start(Source::ServiceFile, "&service=app")
}

impl Postgres {
    fn start(source: Source, parameters: &'static str) -> Postgres {
        let server = PostgresServer::start(&[]);
        server.psql("create role app login; grant create on schema public to app");
        server.require_password("app");
        Postgres { proxy: Proxy::to(server.port()), server, source, parameters }
    }
}

impl Deployment for Postgres {
    fn settings(&self) -> Settings {
        let url = format!("postgres://app@127.0.0.1:{}/postgres?{TIMEOUTS}{}", self.proxy.port(), self.parameters);
        let settings = Settings::at(&url, "password authentication failed");
        match self.source {
            Source::PasswordFile => settings.with_password_file(),
            Source::Pgpass | Source::ServiceFile => settings,
        }
    }

    fn rotate(&mut self, generation: u32) -> Vec<SecretFile> {
        let password = password(generation);
        self.server.psql(&format!("alter role app password '{password}'"));
        drop_connections(&self.proxy);
        vec![match self.source {
            Source::PasswordFile => SecretFile::plain("password", &password),
            Source::Pgpass => SecretFile::new(".pgpass", format!("*:*:*:app:{password}\n"), &password),
            Source::ServiceFile => {
                SecretFile::new(".pg_service.conf", format!("[app]\npassword={password}\n"), &password)
            }
        }]
    }

    fn refuse_new_connections(&mut self) {
        self.proxy.refuse_new();
    }
}

struct MySql {
    server: MariaDb,
    proxy: Proxy,
    parameters: &'static str,
}

pub(crate) fn mysql(parameters: &'static str) -> impl Deployment {
    let server = MariaDb::start(&[]);
    server.sql("create user app@'127.0.0.1'; grant all on *.* to app@'127.0.0.1'");
    MySql { proxy: Proxy::to(server.port()), server, parameters }
}

impl Deployment for MySql {
    fn settings(&self) -> Settings {
        let url = format!("mysql://app@127.0.0.1:{}/locks?{TIMEOUTS}{}", self.proxy.port(), self.parameters);
        Settings::at(&url, "Access denied").with_password_file()
    }

    fn rotate(&mut self, generation: u32) -> Vec<SecretFile> {
        let password = password(generation);
        self.server.sql(&format!("alter user app@'127.0.0.1' identified by '{password}'"));
        drop_connections(&self.proxy);
        vec![SecretFile::plain("password", &password)]
    }

    fn refuse_new_connections(&mut self) {
        self.proxy.refuse_new();
    }
}
