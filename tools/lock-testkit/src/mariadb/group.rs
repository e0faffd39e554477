//! [`MySqlGroup`]: a MySQL replication group.

use super::server::MariaDb;
use crate::{Release, free_port, until};

/// A replication group of MySQL 8.4 servers, set up as in the MySQL manual: a restarted member stays outside
/// the group until it [joins](MySqlGroup::join). The first member starts as the primary.
#[derive(Debug)]
pub struct MySqlGroup {
    members: Vec<MariaDb>,
}

const RECOVERY_USER: &str = "set sql_log_bin = 0;
    create user recovery identified by 'recovery';
    grant replication slave, connection_admin, group_replication_stream on *.* to recovery;
    change replication source to source_user = 'recovery', source_password = 'recovery'
        for channel 'group_replication_recovery'";

impl MySqlGroup {
    /// Starts a group of this size. Each member gets these additional options.
    ///
    /// # Panics
    ///
    /// If it does not start.
    #[track_caller]
    pub fn start(size: usize, options: &[&str]) -> MySqlGroup {
        let ports: Vec<_> = (0..size).map(|_| free_port()).collect();
        let seeds = format!("--group-replication-group-seeds={}", hosts(&ports));
        let start = |port: &u16| {
            let (id, address) =
                (format!("--server-id={port}"), format!("--group-replication-local-address=127.0.0.1:{port}"));
            let required = [
                "--report-host=127.0.0.1",
                "--gtid-mode=on",
                "--enforce-gtid-consistency=on",
                "--plugin-load-add=group_replication.so",
                "--group-replication-group-name=aaaaaaaa-aaaa-aaaa-aaaa-aaaaaaaaaaaa",
                "--group-replication-start-on-boot=off",
                // The default stack would listen on all interfaces.
                "--group-replication-communication-stack=MYSQL",
                "--group-replication-ssl-mode=REQUIRED",
                "--group-replication-recovery-use-ssl=on",
                &seeds,
                &id,
                &address,
            ];
            let member = Release::MySql84.select(|| MariaDb::start_on(*port, &[&required[..], options].concat()));
            member.sql(RECOVERY_USER);
            member
        };
        let group = MySqlGroup { members: ports.iter().map(start).collect() };
        group.members[0].sql(
            "set global group_replication_bootstrap_group = on; start group_replication;
             set global group_replication_bootstrap_group = off",
        );
        (1..size).for_each(|member| group.join(member));
        group.primary();
        group
    }

    /// One of its members.
    pub fn member(&mut self, index: usize) -> &mut MariaDb {
        &mut self.members[index]
    }

    /// The ports of its members on 127.0.0.1.
    pub fn ports(&self) -> Vec<u16> {
        self.members.iter().map(MariaDb::port).collect()
    }

    /// The addresses of its members, as in a URL.
    pub fn hosts(&self) -> String {
        hosts(&self.ports())
    }

    /// Makes a running member join the group, and waits until it is online.
    #[track_caller]
    pub fn join(&self, index: usize) {
        self.members[index].sql("start group_replication");
        until("an online member", || is(&self.members[index], "member_state = 'ONLINE'").then_some(()));
    }

    /// Waits for a writable primary, and returns it.
    #[track_caller]
    pub fn primary(&self) -> &MariaDb {
        let is_primary = |member: &&MariaDb| is(member, "member_role = 'PRIMARY' and not @@read_only");
        until("a writable primary", || self.members.iter().find(is_primary))
    }

    /// Makes this member the primary, with `group_replication_set_as_primary`.
    #[track_caller]
    pub fn set_as_primary(&self, index: usize) {
        self.members[index].sql("select group_replication_set_as_primary(@@server_uuid)");
    }
}

fn hosts(ports: &[u16]) -> String {
    ports.iter().map(|port| format!("127.0.0.1:{port}")).collect::<Vec<_>>().join(",")
}

fn is(member: &MariaDb, condition: &str) -> bool {
    let table = "performance_schema.replication_group_members";
    let found = member.try_sql(&format!("select 1 from {table} where member_id = @@server_uuid and {condition}"));
    found.is_ok_and(|found| found == "1")
}
