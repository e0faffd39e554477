//! Kubernetes, MinIO and Azurite. Each URL names its server, and each host has credentials, so no default applies.

use lock_testkit::{Azurite, Kubernetes, Minio, Proxy, Server as _};
use serde_json::Value;

use crate::deployment::{Deployment, SecretFile, Settings, TIMEOUTS, drop_connections, password};

/// An API server with the namespace `locks`, behind a proxy.
pub(crate) struct Cluster {
    pub(crate) server: Kubernetes,
    pub(crate) proxy: Proxy,
}

impl Cluster {
    pub(crate) fn start() -> Cluster {
        let server = Kubernetes::start();
        server.deploy("locks", include_str!("../../../docs/deploy/kubernetes-role.yaml"));
        Cluster { proxy: Proxy::to(server.ports()[0]), server }
    }

    pub(crate) fn settings(refusal: &'static str) -> Settings {
        Settings::at("kubernetes://locks?kubeconfig=kubeconfig&response_timeout=20s", refusal)
    }

    /// A kubeconfig with these settings of the user.
    pub(crate) fn kubeconfig(&self, user: &str) -> String {
        let ca = self.server.ca();
        let cluster =
            format!("server: 'https://127.0.0.1:{}', certificate-authority: {}", self.proxy.port(), ca.display());
        format!(
            "current-context: a\nclusters: [{{ name: a, cluster: {{ {cluster} }} }}]\n\
             contexts: [{{ name: a, context: {{ cluster: a, user: a }} }}]\nusers: [{{ name: a, user: {{ {user} }} }}]\n"
        )
    }

    /// Makes a request as the administrator.
    pub(crate) fn request(&self, method: &str, path: &str, body: &str) -> Value {
        let (status, reply) = self.server.request(method, path, body).unwrap();
        assert!(matches!(status, 200 | 201), "{method} {path}: {reply}");
        serde_json::from_str(&reply).unwrap()
    }
}

struct ServiceAccount(Cluster);

pub(crate) fn kubernetes() -> impl Deployment {
    ServiceAccount(Cluster::start())
}

impl Deployment for ServiceAccount {
    fn settings(&self) -> Settings {
        Cluster::settings("the credentials were rejected")
    }

    /// A token is bound to the UID of its account, so a new account of the same name revokes it.
    fn rotate(&mut self, _generation: u32) -> Vec<SecretFile> {
        let accounts = "/api/v1/namespaces/locks/serviceaccounts";
        self.0.request("DELETE", &format!("{accounts}/leasehold"), "");
        self.0.request("POST", accounts, "metadata: { name: leasehold }");
        let issued = self.0.request("POST", &format!("{accounts}/leasehold/token"), "spec: {}");
        let token = issued["status"]["token"].as_str().unwrap();
        drop_connections(&self.0.proxy);
        vec![SecretFile::new("kubeconfig", self.0.kubeconfig(&format!("token: {token}")), token)]
    }

    fn refuse_new_connections(&mut self) {
        self.0.proxy.refuse_new();
    }
}

struct ProfileKey {
    server: Minio,
    proxy: Proxy,
}

pub(crate) fn s3() -> impl Deployment {
    let server = Minio::start();
    ProfileKey { proxy: Proxy::to(server.ports()[0]), server }
}

impl Deployment for ProfileKey {
    fn settings(&self) -> Settings {
        let url = format!("s3://locks/app?endpoint=http://127.0.0.1:{}&{TIMEOUTS}", self.proxy.port());
        let variables = vec![("AWS_SHARED_CREDENTIALS_FILE", "credentials"), ("AWS_EC2_METADATA_DISABLED", "true")];
        Settings { variables, ..Settings::at(&url, "access key") }
    }

    fn rotate(&mut self, generation: u32) -> Vec<SecretFile> {
        let (key_id, _) = Minio::LOGIN.split_once(':').unwrap();
        let secret = password(generation);
        self.server.restart_with_secret(&secret);
        let contents = format!("[default]\naws_access_key_id = {key_id}\naws_secret_access_key = {secret}\n");
        vec![SecretFile::new("credentials", contents, &secret)]
    }

    fn refuse_new_connections(&mut self) {
        self.proxy.refuse_new();
    }
}

struct AccountKey {
    server: Azurite,
    proxy: Proxy,
}

pub(crate) fn azure() -> impl Deployment {
    let server = Azurite::start();
    AccountKey { proxy: Proxy::to(server.ports()[0]), server }
}

impl Deployment for AccountKey {
    fn settings(&self) -> Settings {
        let (account, _) = Azurite::LOGIN.split_once(':').unwrap();
        let url =
            format!("az://{account}@locks/app?endpoint=http://127.0.0.1:{}/{account}&{TIMEOUTS}", self.proxy.port());
        Settings::at(&url, "check the credentials").with_password_file()
    }

    fn rotate(&mut self, generation: u32) -> Vec<SecretFile> {
        // Any 16 letters and digits are Base64.
        let key = format!("s3cret{generation}OfAccount");
        self.server.restart_with_second_key(&key);
        vec![SecretFile::plain("password", &key)]
    }

    fn refuse_new_connections(&mut self) {
        self.proxy.refuse_new();
    }
}
