//! Forms of a kubeconfig that kubectl accepts, on kube-apiserver.

use std::fs;
use std::process::Command;

use lock_testkit::Server as _;

use crate::host::{CLUSTER, Host, ROLE, Service, Variables};

/// A host, and the parts of a kubeconfig with which it can lock.
struct Account {
    host: Host,
    token: String,
    server: String,
    ca: String,
}

impl Account {
    fn new(namespace: &str) -> Account {
        let (_, token) = CLUSTER.deploy(namespace, ROLE);
        Account {
            host: Host::new(&format!("kubernetes://{namespace}?login_timeout=60s")),
            token,
            server: format!("server: https://127.0.0.1:{}", CLUSTER.ports()[0]),
            ca: format!("certificate-authority: {}", CLUSTER.ca().display()),
        }
    }

    fn login(&self) -> String {
        format!("token: {}", self.token)
    }

    fn plain(&self) -> String {
        kubeconfig(&[&self.server, &self.ca], &[&self.login()])
    }

    /// Lists the files in `KUBECONFIG`, and takes a lock.
    fn lock(&self, files: &[&str], variables: Variables<'_>) -> Result<(), String> {
        let paths: Vec<_> = files.iter().enumerate().map(|(at, text)| self.host.write(&at.to_string(), text)).collect();
        self.host.lock(&[&[("KUBECONFIG", paths.join(":").as_str())], variables].concat())
    }

    #[track_caller]
    fn assert_all_lock(&self, cases: &[(&str, String)]) {
        let results = cases.iter().map(|(name, text)| (name, self.lock(&[text], &[])));
        let failures: Vec<_> = results.filter(|(_, result)| result.is_err()).collect();
        assert!(failures.is_empty(), "{failures:#?}");
    }
}

/// Everything is named `main`, and the users come last.
fn kubeconfig(cluster: &[&str], user: &[&str]) -> String {
    let [cluster, user] = [cluster, user].map(|settings| settings.join("\n    "));
    format!(
        "kind: Config\ncurrent-context: main\nclusters:\n- name: main\n  cluster:\n    {cluster}\n\
         contexts:\n- name: main\n  context: {{cluster: main, user: main}}\nusers:\n- name: main\n  user:\n    {user}\n"
    )
}

#[test]
fn kubeconfig_setting_that_is_null_or_empty_is_not_set() {
    let account = Account::new("unset");
    let Account { host, token, server, ca } = &account;
    let (plain, login) = (account.plain(), account.login());
    let with_user = |user: &str| format!("{plain}- name: old\n  user: {user}\n");
    let with_context = |context: &str| plain.replace("users:", &format!("- name: new\n  context: {context}\nusers:"));
    let script = format!(r#"[ "$#:$1:${{EMPTY-unset}}" = 1:: ] && echo '{{"status": {{"token": "{token}"}}}}'"#);
    let plugin = format!(
        "exec: {{command: sh, args: [{}, ''], env: [{{name: EMPTY, value: null}}], interactiveMode: '', \
         provideClusterInfo: null}}",
        host.write("plugin", &script)
    );
    account.assert_all_lock(&[
        ("provider", with_user("{auth-provider: {name: gcp, config: null}}")),
        ("extension", with_user("{extensions: [{name: a, extension: null}]}")),
        ("empty cluster", with_context("{cluster: '', user: ''}")),
        ("no cluster", with_context("{namespace: web}")),
        ("plugin", kubeconfig(&[server, ca], &["token: ''", &plugin])),
        ("TLS", kubeconfig(&[server, ca, "certificate-authority-data: ''", "tls-server-name: ''"], &[&login])),
        ("other logins", kubeconfig(&[server, ca], &[&login, "username: ''", "password: ''", "client-key-data: ''"])),
    ]);
    assert_eq!(account.lock(&["current-context: ''\nkind: ''\napiVersion: ''", &plain], &[]), Ok(()));
}

#[test]
fn kubeconfig_names_keep_their_spelling() {
    let account = Account::new("spelling");
    for name in ["no", "123", "007", "1.10"] {
        let text = account.plain().replace(": main", &format!(": {name}"));
        assert_eq!(account.lock(&[&format!("current-context: '{name}'"), &text], &[]), Ok(()), "{name}");
    }
}

#[test]
fn kubeconfig_values_may_have_line_ends_and_no_scheme() {
    let account = Account::new("line-ends");
    let Account { token, server, ca, .. } = &account;
    let login = account.login();
    let encoded = Command::new("base64").arg(CLUSTER.ca()).output().unwrap().stdout;
    let wrapped = format!("certificate-authority-data: |\n{}", String::from_utf8(encoded).unwrap().trim_end());
    account.assert_all_lock(&[
        ("CA", kubeconfig(&[server, &wrapped.replace('\n', "\n      ")], &[&login])),
        ("token", kubeconfig(&[server, ca], &[&format!("token: \"{token}\\n\"")])),
        ("scheme", kubeconfig(&[&server.replace("https://", ""), ca], &[&login])),
    ]);
    account.host.write(".kube/config", &kubeconfig(&[server, ca], &[r#"token: "s3cret\ns3cret""#]));
    account.host.assert_refused(&[], "its token");
}

#[test]
fn kubeconfig_token_file_wins_over_the_token_if_it_can_be_read() {
    let account = Account::new("token-file");
    let Account { host, token, server, ca } = &account;
    let file = format!("tokenFile: {}", host.write("token", token));
    account.assert_all_lock(&[
        ("stale token", kubeconfig(&[server, ca], &["token: stale", &file])),
        ("missing file", kubeconfig(&[server, ca], &[&account.login(), "tokenFile: missing"])),
    ]);
}

#[test]
fn kubeconfig_does_not_depend_on_proxy_variables_or_unused_system_cas() {
    let account = Account::new("surroundings");
    let unused = Service::start(|_| (404, String::new()));
    let proxy = unused.url.replace("//", r"//CORP\joe:s3cret@");
    let with_proxy = account.lock(&[&account.plain()], &[("HTTPS_PROXY", &proxy)]);

    let (no_file, no_directory) = (account.host.write("no-cas.pem", ""), account.host.path("no-cas"));
    fs::create_dir(&no_directory).unwrap();
    let unverified = kubeconfig(&[&account.server, "insecure-skip-tls-verify: true"], &[&account.login()]);
    let without_cas = account.lock(&[&unverified], &[("SSL_CERT_FILE", &no_file), ("SSL_CERT_DIR", &no_directory)]);
    assert_eq!((with_proxy, without_cas), (Ok(()), Ok(())));
    assert_eq!(unused.requests(), [""; 0]);
}

#[test]
fn invalid_kubeconfig_is_reported_with_its_file_and_line() {
    let host = Host::new("kubernetes://invalid?login_timeout=60s");
    let file = host.write(".kube/config", "users:\n- name: a\n  user: s3cret\n");
    host.assert_refused(&[], &format!("{file:?} is not a valid kubeconfig at line 3"));
}

#[test]
fn kubeconfig_login_is_sent_only_over_https() {
    let account = Account::new("unencrypted");
    let host = &account.host;
    let service = Service::start(|_| (401, String::new()));
    let server = format!("server: {}", service.url);
    let file = format!("tokenFile: {}", host.write("token", "s3cret"));
    let plugin = format!("exec: {{command: sh, args: [{}]}}", host.write("plugin", "echo >>~/runs"));
    for login in [&["token: s3cret"][..], &["username: ann", "password: s3cret"], &[&file], &[&plugin]] {
        let errors = account.lock(&[&kubeconfig(&[&server, &account.ca], login)], &[]).unwrap_err();
        let requests = service.requests().concat();
        assert!(!requests.is_empty() && !requests.contains("authorization"), "{login:?}: {requests}");
        assert!(errors.contains("only over https"), "{errors}");
    }
    assert_eq!(host.helper_runs(), 0);

    // The server in use decides.
    let url = format!("kubernetes://unencrypted?response_timeout=30s&{}", account.server.replace(": ", "="));
    let text = kubeconfig(&[&server, &account.ca], &[&account.login()]);
    assert_eq!(account.lock(&[&text], &[("LEASEHOLD_STORE", &url)]), Ok(()));
}
