//! A command that fails inside a script neither grants, renews nor frees a lock.

use lock_core::{Converter, ErrorKind, LockStore, RunStore, Share};
use lock_testkit::RedisServer;

use crate::batch::{numbered, request_together, set_privileges};
use crate::fixture::{assert_renewal_fails, grant, is_held, name, open, reader, writer};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unreadable_lock_is_neither_free_nor_owned() {
    let server = RedisServer::start(&[]);
    let store = open(&server.url()).await;
    grant(&store, &writer("job")).await;
    // The counter and the run record stay readable.
    set_privileges(&server, &["-get", "(+get ~lock:\u{1f}*)"]);

    for claim in [writer("job"), reader("job")] {
        assert_eq!(store.request(&claim).await.unwrap_err().kind(), ErrorKind::Denied);
        assert_renewal_fails(&store, &[claim.clone(), claim], ErrorKind::Denied).await;
    }
    let written = store.replace_runs(&name("job"), Some(&writer("job")), None, Some("started")).await;
    assert_eq!(written.unwrap_err().kind(), ErrorKind::Denied);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batch_grants_no_lock_that_it_could_not_write() {
    let server = RedisServer::start(&[]);
    let store = open(&server.url()).await;
    grant(&store, &writer("first")).await;
    set_privileges(&server, &["-set"]);
    for answer in request_together(&server, &store, &numbered(3)).await {
        assert_eq!(answer.unwrap_err().kind(), ErrorKind::Denied);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn denied_downgrade_keeps_the_lock() {
    let server = RedisServer::start(&[]);
    let store = open(&server.url()).await;
    for denial in ["-zadd", "-zrange", "-hset", "-publish", "-time", "-pexpire"] {
        let claim = writer(denial);
        let token = grant(&store, &claim).await.number();
        set_privileges(&server, &[denial]);
        assert_eq!(store.convert(&claim, token, Share::Read).await.unwrap_err().kind(), ErrorKind::Denied);
        set_privileges(&server, &["+@all"]);
        assert!(is_held(&store, denial).await, "the lock was freed with {denial}");
    }
}
