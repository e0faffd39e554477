//! [`Kubernetes`]: an API server, and [`KubeScheduler`]: a user of client-go's leader election.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

use crate::curl::curl;
use crate::daemon::Daemon;
use crate::kill_on_exit::KillOnExit;
use crate::postgres::run;
use crate::{Authority, Etcd, Release, Server, free_port, until};

const ADMIN_TOKEN: &str = "admin-token";
const CA: &str = "certs/apiserver.crt";

/// A `kube-apiserver` on loopback, with RBAC and its own etcd. It has no nodes and no controllers.
#[derive(Debug)]
pub struct Kubernetes {
    daemon: Daemon,
    etcd: Etcd,
    port: u16,
    client_authority: Authority,
    folder: TempDir,
    _removal: KillOnExit,
}

/// A `kube-scheduler`, which is killed when this is dropped.
#[derive(Debug)]
pub struct KubeScheduler(Daemon);

impl KubeScheduler {
    /// The number of its attempts that found the Lease held.
    pub fn refusals(&self) -> usize {
        self.0.log().matches("has not yet expired").count()
    }
}

impl Kubernetes {
    /// Starts it, and waits until it is ready.
    ///
    /// # Panics
    ///
    /// If it is not installed, or does not start.
    pub fn start() -> Kubernetes {
        let mut command = Command::new(Release::Kubernetes134.program_or_on_path("kube-apiserver"));
        let (folder, port, etcd) = (tempfile::tempdir().expect("a directory"), free_port(), Etcd::start(1));
        create_keys(folder.path());
        fs::write(folder.path().join("tokens"), format!("{ADMIN_TOKEN},admin,1,system:masters\n")).expect("a file");
        let client_authority = Authority::new();
        command.current_dir(&folder).args([
            &format!("--client-ca-file={}", client_authority.file("ca.pem")),
            &format!("--etcd-servers=http://{}", etcd.endpoints()[0]),
            &format!("--secure-port={port}"),
            &format!("--service-account-issuer=https://127.0.0.1:{port}"),
            "--bind-address=127.0.0.1",
            "--advertise-address=127.0.0.1",
            // The reconciler refuses a loopback address.
            "--endpoint-reconciler-type=none",
            "--cert-dir=certs",
            "--token-auth-file=tokens",
            "--authorization-mode=RBAC",
            "--service-account-key-file=accounts.key",
            "--service-account-signing-key-file=accounts.key",
            "--service-cluster-ip-range=10.0.0.0/24",
        ]);
        let (daemon, _removal) = (Daemon::new(command, folder.path().join("log")), KillOnExit::remove(folder.path()));
        let mut cluster = Kubernetes { daemon, etcd, port, client_authority, folder, _removal };
        cluster.recover();
        cluster.write_kubeconfig(ADMIN_TOKEN, ADMIN_TOKEN);
        cluster
    }

    /// The file of the CA that signed its certificate.
    pub fn ca(&self) -> PathBuf {
        self.folder.path().join(CA)
    }

    /// The CA whose client certificates it accepts. A certificate's common name is the user.
    pub fn client_authority(&self) -> &Authority {
        &self.client_authority
    }

    /// The URL of a store in this namespace, as the administrator. The namespace need not exist.
    pub fn admin_url(&self, namespace: &str) -> String {
        self.url(namespace, &self.kubeconfig(ADMIN_TOKEN))
    }

    /// Creates an empty namespace.
    ///
    /// # Panics
    ///
    /// If the server refuses.
    pub fn create_namespace(&self, namespace: &str) {
        self.create("/api/v1/namespaces", &format!("metadata: {{ name: {namespace} }}"));
    }

    /// Creates a namespace with the service account `leasehold`, a Role and a RoleBinding from a YAML manifest.
    /// Returns the URL of a store as that account, and its token, once the account may get the Lease `lh-realm`.
    ///
    /// # Panics
    ///
    /// If the server refuses.
    pub fn deploy(&self, namespace: &str, manifest: &str) -> (String, String) {
        self.create_namespace(namespace);
        for document in manifest.split("\n---\n") {
            let field = |name| document.lines().find_map(|line| line.strip_prefix(name)).expect("a kind and a version");
            let (version, kind) = (field("apiVersion: "), field("kind: ").to_lowercase());
            let root = if version == "v1" { "api" } else { "apis" };
            self.create(&format!("/{root}/{version}/namespaces/{namespace}/{kind}s"), document);
        }
        let path = format!("/api/v1/namespaces/{namespace}/serviceaccounts/leasehold/token");
        let reply = self.create(&path, "spec: { expirationSeconds: 86400 }");
        let token = reply.split_once("\"token\":").and_then(|(_, rest)| rest.split('"').nth(1)).expect("a token");
        let realm = Kubernetes::lease_path(namespace, "lh-realm");
        let is_allowed = |(status, _): &(u16, String)| *status == 404;
        until("a Role that applies", || request(self.port, &self.ca(), token, "GET", &realm, "").filter(is_allowed));
        (self.url(namespace, &self.write_kubeconfig(namespace, token)), token.to_owned())
    }

    /// The path of a Lease in the API.
    pub fn lease_path(namespace: &str, name: &str) -> String {
        format!("/apis/coordination.k8s.io/v1/namespaces/{namespace}/leases/{name}")
    }

    /// Sends a request as the administrator, with a body in YAML or JSON. `PATCH` takes a JSON merge patch. Returns
    /// the status and the body, or `None` if there is no response.
    pub fn request(&self, method: &str, path: &str, body: &str) -> Option<(u16, String)> {
        request(self.port, &self.ca(), ADMIN_TOKEN, method, path, body)
    }

    /// Starts a scheduler that campaigns for this Lease twice a second, and holds it for 15 s at a time.
    pub fn start_scheduler(&self, namespace: &str, lease: &str) -> KubeScheduler {
        let mut command = Command::new(Release::Kubernetes134.program_or_on_path("kube-scheduler"));
        command.arg("--kubeconfig").arg(self.kubeconfig(ADMIN_TOKEN));
        command.args(["--secure-port=0", "--v=4", "--leader-elect-retry-period=500ms"]);
        command.args(["--leader-elect-resource-namespace", namespace, "--leader-elect-resource-name", lease]);
        let mut daemon = Daemon::new(command, self.folder.path().join(format!("scheduler-{}.log", free_port())));
        daemon.start(|| true);
        KubeScheduler(daemon)
    }

    /// Discards the history before this `resourceVersion`, as the server does every five minutes. It restarts the
    /// server, whose cache would still have that history.
    pub fn compact(&mut self, version: &str) {
        run(self.etcd.etcdctl().args(["compact", version]));
        self.restart();
    }

    fn create(&self, path: &str, body: &str) -> String {
        let (status, reply) = self.request("POST", path, body).expect("a response");
        assert_eq!(status, 201, "{path}: {reply}");
        reply
    }

    /// Repeats the server's address in the URL, so that a test can substitute a proxy's port.
    fn url(&self, namespace: &str, kubeconfig: &Path) -> String {
        format!("kubernetes://{namespace}?kubeconfig={}&server=https://127.0.0.1:{}", kubeconfig.display(), self.port)
    }

    fn kubeconfig(&self, name: &str) -> PathBuf {
        self.folder.path().join(format!("{name}.kubeconfig"))
    }

    fn write_kubeconfig(&self, name: &str, token: &str) -> PathBuf {
        let cluster = format!("server: 'https://127.0.0.1:{}', certificate-authority: {CA}", self.port);
        let text = format!(
            "apiVersion: v1\nkind: Config\ncurrent-context: test\nclusters: [{{ name: test, cluster: {{ {cluster} }} }}]\n\
             users: [{{ name: test, user: {{ token: {token} }} }}]\n\
             contexts: [{{ name: test, context: {{ cluster: test, user: test }} }}]\n"
        );
        fs::write(self.kubeconfig(name), text).expect("a file");
        self.kubeconfig(name)
    }
}

/// The server's own certificate would be valid only from now on, which a client with a clock that is behind refuses.
fn create_keys(folder: &Path) {
    let settings = "[ca]\ndefault_ca=a\n[a]\ndatabase=index\nserial=serial\nnew_certs_dir=.\ndefault_md=sha256\npolicy=p\n\
                    x509_extensions=e\n[p]\ncommonName=supplied\n[e]\nsubjectAltName=IP:127.0.0.1\n";
    fs::create_dir(folder.join("certs")).expect("a directory");
    fs::write(folder.join("index"), "").and_then(|()| fs::write(folder.join("ca.cnf"), settings)).expect("a file");
    for words in [
        "ecparam -name prime256v1 -genkey -noout -out accounts.key",
        "ecparam -name prime256v1 -genkey -noout -out certs/apiserver.key",
        "req -new -key certs/apiserver.key -out request -subj /CN=apiserver",
        "ca -batch -notext -config ca.cnf -selfsign -rand_serial -keyfile certs/apiserver.key -in request \
         -out certs/apiserver.crt -startdate 20200101000000Z -days 3650",
    ] {
        run(Command::new("openssl").args(words.split(' ')).current_dir(folder));
    }
}

fn request(port: u16, ca: &Path, token: &str, method: &str, path: &str, body: &str) -> Option<(u16, String)> {
    let ca = ca.to_string_lossy();
    let mut options = vec!["--cacert", &ca, "--oauth2-bearer", token, "--user-agent", "lock-testkit"];
    if !body.is_empty() {
        let is_patch = method == "PATCH";
        let kind =
            if is_patch { "Content-Type: application/merge-patch+json" } else { "Content-Type: application/yaml" };
        options.extend(["--header", kind, "--data-raw", body]);
    }
    curl(method, &format!("https://127.0.0.1:{port}{path}"), &options)
}

/// Its faults hit the API server and etcd together.
impl Server for Kubernetes {
    fn ports(&self) -> Vec<u16> {
        vec![self.port]
    }

    fn logs(&self) -> Vec<PathBuf> {
        [vec![self.daemon.log_file()], Server::logs(&self.etcd)].concat()
    }

    fn pause(&self) {
        self.daemon.process().pause();
        self.etcd.member(0).process().pause();
    }

    fn resume(&self) {
        self.etcd.member(0).process().resume();
        self.daemon.process().resume();
    }

    fn crash(&mut self) {
        self.daemon.kill();
        self.etcd.kill_all();
    }

    fn recover(&mut self) {
        self.etcd.start_all();
        let (port, ca) = (self.port, self.ca());
        self.daemon.start(|| request(port, &ca, ADMIN_TOKEN, "GET", "/readyz", "").is_some_and(|reply| reply.0 == 200));
    }
}
