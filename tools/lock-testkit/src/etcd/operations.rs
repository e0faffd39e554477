//! Maintenance operations on a running cluster, using `etcdctl`.

use super::cluster::Etcd;
use super::member::EtcdMember;
use crate::{Proxy, free_port, until};

impl Etcd {
    /// Enables authentication, with a user who may read and write only below `prefix`. The password of
    /// `root` is `r00t`.
    ///
    /// # Panics
    ///
    /// If that fails.
    pub fn require_login(&self, user: &str, password: &str, prefix: &str) {
        for line in [
            "user add root:r00t".to_owned(),
            "user grant-role root root".to_owned(),
            format!("role add {user}"),
            format!("role grant-permission {user} readwrite --prefix=true {prefix}"),
            format!("user add {user}:{password}"),
            format!("user grant-role {user} {user}"),
            "auth enable".to_owned(),
        ] {
            let output = self.etcdctl().args(line.split_whitespace()).output().expect("etcdctl runs");
            assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
        }
    }

    /// Transfers the leadership to this member.
    ///
    /// # Panics
    ///
    /// If that fails.
    pub fn move_leader(&self, to: usize) {
        self.retry(&["move-leader", &self.members[to].id()]);
    }

    /// Adds a voting member, and waits until it answers.
    ///
    /// # Panics
    ///
    /// If that fails.
    pub fn add_member(&mut self) {
        let (client_port, peer_port) = (free_port(), free_port());
        let (name, peer) = (format!("m{peer_port}"), format!("http://127.0.0.1:{peer_port}"));
        self.retry(&["member", "add", &name, "--peer-urls", &peer]);
        let peers = self.members.iter().map(|member| format!("{}={},", member.name, member.advertised_peer_url()));
        let first = &self.members[0];
        let mut member = EtcdMember {
            program: first.program.clone(),
            data: self.folder.path().join(&name),
            log: self.folder.path().join(format!("{name}.log")),
            client_port,
            peer_port,
            cluster: format!("{}{name}={peer}", peers.collect::<String>()),
            joins: true,
            token: first.token.clone(),
            args: first.args.clone(),
            proxy: Proxy::to(client_port),
            peer_proxy: None,
            process: None,
            kill_on_exit: None,
            name,
        };
        member.start();
        self.members.push(member);
    }

    /// Removes a member from the cluster. Later members move down by one index.
    ///
    /// # Panics
    ///
    /// If that fails.
    pub fn remove_member(&mut self, index: usize) {
        let id = self.members[index].id();
        // Asked through the others: a member that removes itself may stop before it replies.
        let removed = self.members.remove(index);
        until("the removal of a member", || {
            drop(self.etcdctl().args(["member", "remove", &id]).output());
            let list = self.etcdctl().args(["member", "list"]).output().expect("etcdctl runs");
            (list.status.success() && !String::from_utf8_lossy(&list.stdout).contains(&id)).then_some(())
        });
        drop(removed);
    }

    /// Repeats the command until it succeeds: etcd refuses to reconfigure a cluster that has just changed.
    fn retry(&self, args: &[&str]) {
        let succeeds = || self.etcdctl().args(args).output().expect("etcdctl runs").status.success();
        until(&format!("etcdctl {}", args.join(" ")), || succeeds().then_some(()));
    }
}
