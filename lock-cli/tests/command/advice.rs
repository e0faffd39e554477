//! An error names the right cause, and following its advice keeps the user's TLS.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::thread;

use lock_testkit::fixture::{shared_zookeeper, unique_zookeeper_url};

use crate::command::sandbox::Sandbox;

#[test]
fn suggested_url_keeps_tls() {
    let sandbox = Sandbox::new();
    let mut wrong = Vec::new();
    // Each URL is refused before anything is sent.
    for (url, advice) in [
        ("etcds:///app", "use etcds://host1"),
        ("zks:///app", "use zks://host1"),
        ("consuls://user:s3cret@127.0.0.1:1", "use consuls://TOKEN@HOST"),
        ("consuls://127.0.0.1:1?ns=a", "as in consuls://host/prefix"),
        ("nats://127.0.0.1:1?tls=true", "use nats://HOST/BUCKET?tls=true"),
        ("nats://127.0.0.1:1?ca=ca.pem", "use nats://HOST/BUCKET?ca=FILE"),
        ("mongodb://app:s3cret@127.0.0.1:1?TLS=true", "use mongodb://HOST/DATABASE?authSource=admin&tls=true"),
        ("mongodb://127.0.0.1:1?ssl=true&tlsCertificateKeyFilePassword=s3cret", "HOST/DATABASE?ssl=true&tls"),
        ("app:s3cret@tcp(127.0.0.1:1)/db?tls=true", "PORT/DATABASE?sslmode=verify-full"),
        ("app:s3cret@tcp(127.0.0.1:1)/db?a=b&tls=skip-verify", "PORT/DATABASE?sslmode=require"),
        ("https://127.0.0.1:1,https://127.0.0.1:2", "as in etcds://"),
        ("zks://127.0.0.1:1,zks://127.0.0.1:2", "only once, before the first host"),
        ("'rediss://127.0.0.1:1'", "remove them\n"),
        ("etcs://127.0.0.1:1", "did you mean etcds:?"),
        ("rediss-cluster://127.0.0.1:1", "did you mean redis-cluster:? For TLS, add tls=true"),
        ("rediss+sentinel://127.0.0.1:1", "did you mean redis-sentinel:? For TLS, add tls=true"),
        ("mysqls://127.0.0.1:1", "did you mean mysql:? For TLS, add sslmode=verify-full"),
    ] {
        let error = sandbox.exec(&["list", "--store", url]).err;
        if !error.contains(advice) || error.contains("s3cret") {
            wrong.push(format!("{url}: expected {advice:?} in {error}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.concat());
}

#[test]
fn zookeeper_lookalike_that_closes_at_a_request_is_suspected() {
    let endpoint = shared_zookeeper().endpoints().remove(0);
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = unique_zookeeper_url().replace(&endpoint, &listener.local_addr().unwrap().to_string());
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let server = TcpStream::connect(&endpoint).unwrap();
            thread::spawn(move || relay_like_keeper(&client, &server));
        }
    });
    let result = Sandbox::at(url).exec(&["run", "--try", "job", "--", "true"]);
    assert!(result.err.contains("rejected a request that leasehold needs"), "{result:?}");
}

/// ClickHouse Keeper closes the connection when it is asked for a session's ephemeral nodes.
fn relay_like_keeper(client: &TcpStream, server: &TcpStream) {
    thread::scope(|scope| {
        scope.spawn(|| io::copy(&mut &*server, &mut &*client));
        // An error means that one side has closed.
        _ = forward_known_requests(client, server);
        _ = client.shutdown(Shutdown::Both);
        _ = server.shutdown(Shutdown::Both);
    });
}

fn forward_known_requests(mut client: &TcpStream, mut server: &TcpStream) -> io::Result<()> {
    const GET_EPHEMERALS: [u8; 4] = 103_i32.to_be_bytes();
    loop {
        let mut length = [0; 4];
        client.read_exact(&mut length)?;
        let mut request = vec![0; u32::from_be_bytes(length) as usize];
        client.read_exact(&mut request)?;
        // The operation follows the request's number.
        if request[4..8] == GET_EPHEMERALS {
            return Ok(());
        }
        server.write_all(&[&length[..], &request].concat())?;
    }
}
