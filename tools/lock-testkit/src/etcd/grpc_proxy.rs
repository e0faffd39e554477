//! [`EtcdGrpcProxy`]: `etcd grpc-proxy` in front of a cluster.

use std::net::TcpStream;
use std::process::{Command, Stdio};

use super::cluster::Etcd;
use crate::kill_on_exit::KillOnExit;
use crate::{Process, free_port, until};

/// `etcd grpc-proxy` in front of a cluster. Dropping it kills the process.
#[derive(Debug)]
pub struct EtcdGrpcProxy {
    port: u16,
    running: Option<(Process, KillOnExit)>,
}

impl Etcd {
    /// Starts a proxy of the same release with these additional arguments, and waits until it listens.
    ///
    /// # Panics
    ///
    /// If it does not start.
    pub fn start_grpc_proxy(&self, args: &[&str]) -> EtcdGrpcProxy {
        let port = free_port();
        let address = format!("127.0.0.1:{port}");
        let mut command = Command::new(&self.members[0].program);
        command
            .args(["grpc-proxy", "start", "--endpoints", &self.endpoints().join(",")])
            .args(["--listen-addr", &address, "--advertise-client-url", &address])
            .args(args)
            .arg("--data-dir")
            .arg(self.folder.path().join(format!("proxy{port}")))
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        let process = Process::start(&mut command);
        let kill_on_exit = KillOnExit::kill(process.id());
        until("a listening grpc-proxy", || TcpStream::connect(&address).ok());
        EtcdGrpcProxy { port, running: Some((process, kill_on_exit)) }
    }
}

impl EtcdGrpcProxy {
    /// Its address, as `host:port`.
    pub fn endpoint(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }
}

impl Drop for EtcdGrpcProxy {
    fn drop(&mut self) {
        if let Some((process, kill_on_exit)) = self.running.take() {
            kill_on_exit.kill_now(process);
        }
    }
}
