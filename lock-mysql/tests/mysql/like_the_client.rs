//! Compares the store with the `mariadb` client, on the same settings, files and environment.

use std::process::Command;

use lock_testkit::{Authority, MariaDb};

use crate::fixture::{init, try_open};

/// Makes the test program connect to this URL. A child process is needed to set the environment.
const CHILD_URL: &str = "LEASEHOLD_TEST_MYSQL_URL";

/// Whether both connect, the URL, the client's options, and the environment.
const CASES: &[(bool, &str, &str, &str)] = &[
    (true, "mysql://app:pw@{at}", "{tcp} -uapp -ppw", ""),
    (false, "mysql://app:no@{at}", "{tcp} -uapp -pno", ""),
    (true, "mysql://{at}", "{tcp}", ""),
    (true, "mysql://app@{at}", "{tcp} -uapp", "MYSQL_PWD=pw"),
    (false, "mysql://app@{at}", "{tcp} -uapp", "MYSQL_PWD=no"),
    (true, "mysql://app:pw@{at}", "{tcp} -uapp -ppw", "MYSQL_PWD=no"),
    (false, "mysql://app:no@{at}", "{tcp} -uapp -pno", "MYSQL_PWD=pw"),
    (true, "mysql://app:pw@/locks", "-uapp -ppw", "MYSQL_HOST=127.0.0.1 MYSQL_TCP_PORT={port}"),
    (true, "mysql://app:pw@/locks", "-uapp -ppw", "MYSQL_UNIX_PORT={socket}"),
    (true, "mysql+pymysql://app:pw@localhost/locks?unix_socket={socket}", "-uapp -ppw -S{socket}", ""),
    (true, "jdbc:mysql://{at}?user=app&password=pw&useSSL=false", "{tcp} -uapp -ppw --skip-ssl", ""),
    (true, "mysql2://app:pw@{at}?reconnect=true&encoding=utf8mb4", "{tcp} -uapp -ppw --reconnect", ""),
    (true, "mysql://secure@{at}?tls=skip-verify&parseTime=true", "{tcp} -usecure --ssl", ""),
    (false, "mysql://secure@{at}?useSSL=false", "{tcp} -usecure --skip-ssl", ""),
    (false, "mysql://secure@{at}?sslaccept=strict", "{tcp} -usecure {verify}", ""),
    (true, "mysql://secure@{at}?sslaccept=strict&sslcert={ca}", "{tcp} -usecure {verify} --ssl-ca={ca}", ""),
    (true, "mysql://secure@{at}?ssl-ca={ca}", "{tcp} -usecure --ssl-ca={ca}", ""),
    (true, "mysql://secure@{at}?ssl-ca={bom}", "{tcp} -usecure --ssl-ca={bom}", ""),
    (false, "mysql://secure@{at}?ssl-ca={other}", "{tcp} -usecure {verify} --ssl-ca={other}", ""),
    (false, "mysql://secure@{at}?sslmode=require&ca={other}", "{tcp} -usecure {verify} --ssl-ca={other}", ""),
    (false, "mysql://secure@{at}?ssl-ca={ca}.missing", "{tcp} -usecure --ssl-ca={ca}.missing", ""),
    (
        true,
        "mysql://known@{at}?ssl_ca={ca}&ssl_cert={pem}&ssl_key={key}",
        "{tcp} -uknown --ssl-cert={pem} --ssl-key={key}",
        "",
    ),
    (false, "mysql://known@{at}?ssl=true", "{tcp} -uknown --ssl", ""),
];

/// Runs a program with only these variables; returns its output if it fails.
fn failure(command: &mut Command, environment: &str) -> Option<String> {
    command.env_clear().envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
    let output = command.envs(environment.split(' ').filter_map(|pair| pair.split_once('='))).output().unwrap();
    (!output.status.success()).then(|| String::from_utf8_lossy(&output.stderr).into_owned())
}

fn store_failure(url: &str, environment: &str) -> Option<String> {
    let mut child = Command::new(std::env::current_exe().unwrap());
    child.args(["--exact", "like_the_client::the_store_connects_where_the_client_does", "--nocapture"]);
    failure(&mut child, &format!("{CHILD_URL}={url} {environment}"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_store_connects_where_the_client_does() {
    if let Ok(url) = std::env::var(CHILD_URL) {
        try_open(&url).await.unwrap();
        return;
    }
    let (ours, theirs) = (Authority::new(), Authority::new());
    ours.sign("server", "IP:127.0.0.1");
    ours.sign("client", "DNS:client.test");
    let (ca, bom) = (ours.file("ca.pem"), ours.file("bom.pem"));
    std::fs::write(&bom, format!("\u{feff}{}", std::fs::read_to_string(&ca).unwrap())).unwrap();
    let options = [("cert", "server.pem"), ("key", "server.key"), ("ca", "ca.pem")];
    let options = options.map(|(option, file)| format!("--ssl-{option}={}", ours.file(file)));
    let server = MariaDb::start(&options.each_ref().map(String::as_str));
    init(&server.url()).await.unwrap();
    let me = String::from_utf8(Command::new("id").arg("-un").output().unwrap().stdout).unwrap();
    server.sql(&format!(
        "create user app identified by 'pw'; create user secure require ssl; create user known require x509;
         grant all on locks.* to app, secure, known; create user if not exists '{}'@'127.0.0.1'",
        me.trim()
    ));
    let values = [
        ("{at}", "127.0.0.1:{port}/locks".to_owned()),
        ("{tcp}", "-h127.0.0.1 -P{port}".to_owned()),
        ("{verify}", "--ssl-verify-server-cert".to_owned()),
        ("{port}", server.port().to_string()),
        ("{socket}", server.sql("select @@socket")),
        ("{ca}", ca),
        ("{bom}", bom),
        ("{other}", theirs.file("ca.pem")),
        ("{pem}", ours.file("client.pem")),
        ("{key}", ours.file("client.key")),
    ];
    let fill = |text: &str| values.iter().fold(text.to_owned(), |text, (mark, value)| text.replace(mark, value));
    let mut wrong = Vec::new();
    for (connects, url, options, environment) in CASES {
        let mut client = Command::new("mariadb");
        client.arg("--no-defaults").args(fill(options).split(' ')).args(["-e", "select 1"]);
        let variables = fill(environment);
        let failures = [failure(&mut client, &variables), store_failure(&fill(url), &variables)];
        if failures.iter().any(|failure| failure.is_none() != *connects) {
            wrong.push(format!("{environment} {url}: {failures:?}"));
        }
    }
    assert!(wrong.is_empty(), "the failures of the client and of the store:\n{}", wrong.join("\n"));

    // Unlike the client, the store still logs in to an account without a password, as released versions do.
    assert_eq!(store_failure(&server.url(), "MYSQL_PWD=no"), None);
    for (environment, says) in [("", "no password is given"), ("MYSQL_PWD=hunter2", "MYSQL_PWD")] {
        let refusal = store_failure(&fill("mysql://app@{at}"), environment).unwrap();
        assert!(refusal.contains(says) && !refusal.contains("hunter2"), "{refusal}");
    }
}
