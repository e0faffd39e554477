//! Compares leasehold with `redis-cli` on the same URLs, environment and certificate files.

use std::path::Path;
use std::process::{Command, Output, Stdio};

use lock_core::{Claim, ErrorKind};
use lock_testkit::{RedisServer, free_port};

use self::Cli::{Connects, Fails, Unspecified};
use crate::fixture::{LONG_TTL, grant, name, try_open};

/// What `redis-cli` does with the same input.
#[derive(Clone, Copy, PartialEq)]
enum Cli {
    Connects,
    Fails,
    /// It is another client's syntax, or depends on the version of `redis-cli` or OpenSSL.
    Unspecified,
}

const VARIABLES: [&str; 2] = ["REDISCLI_AUTH", "VALKEYCLI_AUTH"];
const PROBE_URL: &str = "LEASEHOLD_TEST_PROBE_URL";

fn run(command: &mut Command, variables: &str) -> Output {
    for variable in VARIABLES {
        command.env_remove(variable);
    }
    command.envs(variables.split(' ').filter_map(|pair| pair.split_once('='))).stdin(Stdio::null()).output().unwrap()
}

/// The `CLIENT INFO` of `redis-cli`, if it gets that far.
fn client_info(arguments: &[&str], variables: &str) -> Option<String> {
    let output =
        run(Command::new("timeout").args(["60", "redis-cli"]).args(arguments).args(["CLIENT", "INFO"]), variables);
    String::from_utf8(output.stdout).ok().filter(|info| info.contains("user="))
}

/// Connects in a child process, which has its own environment, and takes the lock `probe`.
fn probe(url: &str, variables: &str) -> Result<(), String> {
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args(["--exact", "redis_cli::urls_and_variables", "--nocapture"]).env(PROBE_URL, url);
    let output = run(&mut command, variables);
    if output.status.success() { Ok(()) } else { Err(String::from_utf8_lossy(&output.stderr).into_owned()) }
}

/// The URL, the environment, what `redis-cli` does, and the database that is used or words of the refusal.
const URLS: &[(&str, &str, Cli, Result<u8, &str>)] = &[
    ("redis://OPEN", "", Connects, Ok(0)),
    ("redis://OPEN/3", "", Connects, Ok(3)),
    ("redis://OPEN/3/", "", Connects, Ok(3)),
    ("redis://OPEN", "REDISCLI_AUTH=hunter2-other", Connects, Ok(0)),
    ("redis://default:s3cret@LOCKED/2", "", Connects, Ok(2)),
    ("redis://:s3cret@LOCKED", "", Unspecified, Ok(0)),
    ("redis://s3cret@LOCKED/1", "", Connects, Ok(1)),
    ("redis://s3cret@LOCKED", "REDISCLI_AUTH=hunter2-other", Connects, Ok(0)),
    ("redis://app:p%40ss%2F@LOCKED", "", Connects, Ok(0)),
    ("redis://LOCKED/4", "REDISCLI_AUTH=s3cret", Connects, Ok(4)),
    ("redis://LOCKED", "VALKEYCLI_AUTH=s3cret", Unspecified, Ok(0)),
    ("redis://LOCKED", "REDISCLI_AUTH=hunter2-other VALKEYCLI_AUTH=s3cret", Unspecified, Ok(0)),
    ("redis://LOCKED?username=app", "REDISCLI_AUTH=p@ss/", Unspecified, Ok(0)),
    ("redis://LOCKED", "", Fails, Err("requires a password")),
    ("redis://LOCKED", "REDISCLI_AUTH=", Fails, Err("requires a password")),
    ("redis://LOCKED", "REDISCLI_AUTH=hunter2", Fails, Err("the password is from REDISCLI_AUTH")),
    ("redis://default:hunter2@LOCKED", "REDISCLI_AUTH=s3cret", Fails, Err("invalid user name or password")),
    ("redis://hunter2@LOCKED", "", Fails, Err("USER:PASSWORD@")),
    ("redis://default:@LOCKED", "", Fails, Err("the password is empty")),
    ("redis://default:s3cret%0A@LOCKED", "", Fails, Err("whitespace")),
    ("redis://OPEN/99", "", Unspecified, Err("the database does not exist")),
    ("valkey://OPEN/5\n", "", Unspecified, Ok(5)),
    ("unix://SOCKET?db=6", "", Unspecified, Ok(6)),
    ("redis://LOCKED/?db=7&username=app&password=p%40ss%2F&protocol=2", "", Unspecified, Ok(7)),
    ("redis://OPEN/1?family=0&client_name=web&socket_timeout=45.5&pool_size=10", "", Connects, Ok(1)),
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn urls_and_variables() {
    if let Ok(url) = std::env::var(PROBE_URL) {
        let store = try_open(&url).await.unwrap_or_else(|error| panic!("{error:?}: {error}"));
        grant(&store, &Claim::new(name("probe"), LONG_TTL)).await;
        return;
    }
    let open = RedisServer::start(&["--unixsocket", "redis.sock"]);
    let locked = RedisServer::start(&["--requirepass", "s3cret", "--user", "app", "on", ">p@ss/", "~*", "&*", "+@all"]);
    let mut differences = Vec::new();
    for (form, variables, cli, expected) in URLS {
        let (server, login) = if form.contains("LOCKED") { (&locked, &["-a", "s3cret"][..]) } else { (&open, &[][..]) };
        let address = format!("127.0.0.1:{}", server.port());
        let socket = open.folder().join("redis.sock").display().to_string();
        let url = form.replace("OPEN", &address).replace("LOCKED", &address).replace("SOCKET", &socket);
        let ours = probe(&url, variables);
        let is_expected = match (&ours, expected) {
            (Ok(()), Ok(db)) => server.cli(&[login, &["-n", &db.to_string(), "DEL", "lock:probe"]].concat()) == "1",
            (Err(text), Err(words)) => text.contains(words) && !text.contains("hunter2") && !text.contains("s3cret"),
            _ => false,
        };
        if !is_expected {
            differences.push(format!("{variables} {form}: expected {expected:?}, got {ours:?}"));
        }
        if *cli != Unspecified {
            let info = client_info(&["-u", &url], variables);
            let database =
                info.as_ref().and_then(|info| info.split(' ').find_map(|of| of.strip_prefix("db=")?.parse().ok()));
            if database != expected.ok() || info.is_some() != (*cli == Connects) {
                differences.push(format!("{variables} {form}: redis-cli says {info:?}"));
            }
        }
    }
    assert!(differences.is_empty(), "{differences:#?}");
}

/// Creates the certificates with `openssl`, and then variants in commonly seen encodings.
fn write_certificates(directory: &Path) {
    let openssl = |words: &str| {
        let output = run(Command::new("openssl").args(words.split_whitespace()).current_dir(directory), "");
        assert!(output.status.success(), "openssl {words}: {output:?}");
    };
    let read = |file: &str| std::fs::read_to_string(directory.join(file)).unwrap();
    let write = |file: &str, bytes: &[u8]| std::fs::write(directory.join(file), bytes).unwrap();
    write("req.cnf", b"[req]\ndistinguished_name=dn\n[dn]\n");
    let (authority, leaf) = ("-addext basicConstraints=CA:TRUE", "-addext subjectAltName=IP:127.0.0.1");
    let by_ca = "-CA ca.pem -CAkey ca.key";
    for (file, curve, options) in [
        ("ca", "P-256", authority.to_owned()),
        ("other", "P-256", authority.to_owned()),
        ("selfsigned", "P-256", format!("{authority} {leaf}")),
        ("middle", "P-256", format!("{authority} {by_ca}")),
        ("server", "P-256", format!("{leaf} {by_ca}")),
        ("elsewhere", "P-256", format!("-addext subjectAltName=DNS:elsewhere.test {by_ca}")),
        ("client", "P-256", format!("{leaf} {by_ca}")),
        ("p521", "P-521", format!("{leaf} {by_ca}")),
        ("deep", "P-384", format!("{leaf} -CA middle.pem -CAkey middle.key")),
    ] {
        let key = format!("-newkey ec -pkeyopt ec_paramgen_curve:{curve} -nodes -keyout {file}.key");
        openssl(&format!("req -config req.cnf -x509 -days 2 -subj /CN={file} {key} -out {file}.pem {options}"));
    }
    openssl("req -config req.cnf -new -key client.key -subj /CN=v1 -out client.csr");
    openssl("x509 -in ca.pem -outform DER -out ca.der");
    openssl("x509 -in client.pem -outform DER -out client.der");
    openssl("pkey -in client.key -outform DER -out key.der");
    openssl("ec -in client.key -out sec1.key");
    openssl("pkey -in client.key -aes128 -passout pass:phrase -out encrypted.key");
    openssl("ec -in client.key -aes128 -passout pass:phrase -out encrypted-sec1.key");
    openssl("pkcs12 -export -in client.pem -inkey client.key -passout pass: -out client.p12");
    openssl(&format!("x509 -req -in client.csr {by_ca} -days 2 -out v1.pem"));
    for file in ["ca.pem", "client.pem", "client.key"] {
        let text = read(file);
        write(&format!("bom-{file}"), format!("\u{feff}{text}").as_bytes());
        write(&format!("crlf-{file}"), text.replace('\n', "\r\n").as_bytes());
        write(&format!("indented-{file}"), format!("  {}", text.replace('\n', "\n  ")).as_bytes());
        write(&format!("escaped-{file}"), text.replace('\n', "\\n").as_bytes());
        write(&format!("cut-{file}"), &text.as_bytes()[..text.len() / 2]);
        let utf16: Vec<u8> = format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect();
        write(&format!("utf16-{file}"), &utf16);
    }
    write("empty.pem", b"");
    write("bom-first.pem", (read("bom-ca.pem") + &read("other.pem")).as_bytes());
    write("bom-inside.pem", (read("other.pem") + &read("bom-ca.pem")).as_bytes());
    write("joined.pem", (read("other.pem").trim_end().to_owned() + &read("ca.pem")).as_bytes());
    write("commented.pem", format!("# Issuer: Société\nsubject=CN = ca\n\n{}", read("ca.pem")).as_bytes());
    write("chain.pem", (read("deep.pem") + &read("middle.pem")).as_bytes());
    write("reversed.pem", (read("ca.pem") + &read("middle.pem") + &read("deep.pem")).as_bytes());
    write("combined.pem", (read("client.key") + &read("client.pem")).as_bytes());
}

/// The CA, certificate and key, what `redis-cli` does, and words of the refusal if there is one.
const FILES: &[(&str, Cli, &[&str])] = &[
    ("ca.pem client.pem client.key", Connects, &[]),
    ("bom-ca.pem bom-client.pem bom-client.key", Connects, &[]),
    ("crlf-ca.pem crlf-client.pem crlf-client.key", Connects, &[]),
    ("bom-first.pem client.pem sec1.key", Connects, &[]),
    ("commented.pem chain.pem deep.key", Connects, &[]),
    ("ca.pem combined.pem combined.pem", Connects, &[]),
    ("bom-inside.pem client.pem client.key", Unspecified, &[]),
    ("joined.pem client.pem client.key", Unspecified, &[]),
    ("utf16-ca.pem utf16-client.pem utf16-client.key", Fails, &[]),
    ("indented-ca.pem indented-client.pem indented-client.key", Fails, &[]),
    ("escaped-ca.pem escaped-client.pem escaped-client.key", Fails, &[]),
    ("ca.der client.der key.der", Fails, &[]),
    ("ca.pem reversed.pem deep.key", Fails, &[]),
    ("ca.pem p521.pem p521.key", Connects, &["p521.key", "P-256"]),
    ("ca.pem v1.pem client.key", Connects, &["v1.pem", "version 1", "reissue"]),
    // `redis-cli` would ask for the passphrase on the terminal.
    ("ca.pem client.pem encrypted.key", Unspecified, &["encrypted.key", "is encrypted", "openssl pkey"]),
    ("ca.pem client.pem encrypted-sec1.key", Unspecified, &["encrypted-sec1.key", "is encrypted", "openssl pkey"]),
    ("ca.pem client.p12 client.p12", Fails, &["client.p12", "openssl pkcs12"]),
    ("ca.pem client.pem server.key", Fails, &["server.key", "does not match", "client.pem"]),
    ("ca.pem client.key client.pem", Fails, &["client.pem", "name the key"]),
    ("ca.pem client.csr client.key", Fails, &["client.csr", "name the issued certificate"]),
    ("ca.pem client.pem cut-client.key", Fails, &["cut-client.key", "copy the file"]),
    ("missing.pem client.pem client.key", Fails, &["missing.pem", "No such file"]),
    ("empty.pem client.pem client.key", Fails, &["empty.pem", "BEGIN CERTIFICATE"]),
    ("cut-ca.pem client.pem client.key", Fails, &["cut-ca.pem", "copy the file"]),
    ("ca.key client.pem client.key", Fails, &["ca.key", "name the certificate"]),
    ("other.pem client.pem client.key", Fails, &["other.pem", "the CA that issued"]),
];

/// The server's certificate, the end of the URL, the options and behaviour of `redis-cli`, and words of the
/// refusal if there is one.
const VERIFICATION: &[(&str, &str, &str, Cli, &[&str])] = &[
    ("server", "?", "", Fails, &["ca=FILE"]),
    ("server", "?ssl_ca_certs=DIR/ca.pem&ssl_cert_reqs=required&", "--cacert DIR/ca.pem", Connects, &[]),
    ("server", "?ssl_cert_reqs=CERT_NONE&", "--insecure", Connects, &[]),
    ("server", "?insecure=true&", "--insecure", Connects, &[]),
    ("server", "?ca=DIR/other.pem&ssl_cert_reqs=none&", "--cacert DIR/other.pem --insecure", Connects, &["other.pem"]),
    ("elsewhere", "?ca=DIR/ca.pem&", "--cacert DIR/ca.pem", Unspecified, &["elsewhere.test", "verify_hostname=false"]),
    ("elsewhere", "?ca=DIR/ca.pem&ssl_check_hostname=False&", "--cacert DIR/ca.pem", Unspecified, &[]),
    ("elsewhere", "?ca=DIR/other.pem&verifyPeer=CA&", "--cacert DIR/other.pem", Fails, &["other.pem"]),
    ("selfsigned", "?ca=DIR/selfsigned.pem&", "--cacert DIR/selfsigned.pem", Connects, &["selfsigned.pem", "CA:FALSE"]),
    ("selfsigned", "?skip_verify=true&", "--insecure", Connects, &[]),
];

/// Returns the deviations of both clients from the expected behaviour.
async fn compare(url: &str, options: &str, cli: Cli, refusal: &[&str]) -> Vec<String> {
    let mut differences = Vec::new();
    match try_open(url).await {
        Ok(_) if refusal.is_empty() => {}
        Err(error)
            if !refusal.is_empty()
                && matches!(error.kind(), ErrorKind::InvalidConfig | ErrorKind::Denied)
                && refusal.iter().all(|words| error.to_string().contains(words)) => {}
        other => differences.push(format!("{url}: expected {refusal:?}, got {:?}", other.map(drop))),
    }
    let options: Vec<_> = options.split_whitespace().collect();
    if cli != Unspecified && client_info(&options, "").is_some() != (cli == Connects) {
        differences.push(format!("redis-cli {options:?} did the opposite"));
    }
    differences
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn certificate_files_and_verification() {
    let directory = tempfile::tempdir().unwrap();
    write_certificates(directory.path());
    let (dir, port) = (directory.path().display().to_string(), free_port());
    let identity = |file: &str| format!("tls-cert-file {dir}/{file}.pem tls-key-file {dir}/{file}.key");
    let settings = format!("tls-port {port} tls-ca-cert-file {dir}/ca.pem {}", identity("server"));
    let settings = format!(" {settings}").replace(" tls-", " --tls-");
    let server = RedisServer::start(&settings.split_whitespace().collect::<Vec<_>>());
    let base = format!("rediss://127.0.0.1:{port}");
    let mut differences = Vec::new();
    for (files, cli, refusal) in FILES {
        let files: Vec<_> = files.split(' ').map(|file| format!("{dir}/{file}")).collect();
        let [ca, certificate, key] = &files[..] else { panic!("three files") };
        let url = format!("{base}?ca={ca}&certificate={certificate}&key={key}");
        let options = format!("-u {base} --cacert {ca} --cert {certificate} --key {key}");
        differences.extend(compare(&url, &options, *cli, refusal).await);
    }
    for (certificate, end, options, cli, refusal) in VERIFICATION {
        let change = format!("CONFIG SET {}", identity(certificate));
        assert_eq!(server.cli(&change.split(' ').collect::<Vec<_>>()), "OK");
        let url = format!("{base}{}ssl_certfile={dir}/combined.pem", end.replace("DIR", &dir));
        let options =
            format!("-u {base} {} --cert {dir}/client.pem --key {dir}/client.key", options.replace("DIR", &dir));
        differences.extend(compare(&url, &options, *cli, refusal).await);
    }
    assert!(differences.is_empty(), "{differences:#?}");
}
