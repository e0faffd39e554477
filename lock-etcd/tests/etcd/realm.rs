//! After a new realm has begun, a handle of the old one gets no token and no run record.
//!
//! A handle refuses everything once it has noticed, so each kind of call needs a new scene.

use std::fmt::Debug;
use std::pin::pin;

use lock_conformance::steps::grant;
use lock_core::{Claim, Clock, Converter, ErrorKind, LockStore, Result, RunStore, Share};

use crate::fixture::{non_retrying_store_in, shared_server, unique_name};
use crate::relay::Relay;
use crate::scene::{Scene, TTL, WRITE, each_waiter, expect_held, holding, job, queueing, release, rival_of, trying};

async fn expect_refused_in_new_realm<T: Debug>(scene: &Scene, call: impl Future<Output = Result<T>>) {
    scene.theirs.new_realm().await.unwrap();
    let error = call.await.expect_err("a handle of the old realm was served");
    assert_eq!(error.kind(), ErrorKind::Protocol, "{error:?}");
}

#[tokio::test]
async fn waiter_of_the_old_realm_is_not_granted() {
    for waiter in each_waiter() {
        let scene = Scene::new().await;
        let holder = holding(&scene.theirs, rival_of(&waiter)).await;
        expect_held(&scene.ours, &waiter).await;
        release(&scene.theirs, &holder).await;
        expect_refused_in_new_realm(&scene, scene.ours.request(&waiter)).await;
    }
    let scene = Scene::new().await;
    let holder = holding(&scene.theirs, trying(Share::Lock)).await;
    let notified = queueing(Share::Lock);
    scene.release_remotely(&holder, &notified).await;
    expect_refused_in_new_realm(&scene, scene.ours.request(&notified)).await;
}

#[tokio::test]
async fn batched_request_of_the_old_realm_is_not_granted() {
    let scene = Scene::new().await;
    // With two calls in flight, further requests are batched.
    let others = [(); 2].map(|()| Claim::new(unique_name("other"), TTL));
    let mut in_flight = others.each_ref().map(|claim| scene.ours.request(claim));
    for request in &mut in_flight {
        scene.relay.hold(WRITE, request).await;
    }
    expect_refused_in_new_realm(&scene, scene.ours.request(&trying(Share::Lock))).await;
}

#[tokio::test]
async fn reader_of_the_old_realm_is_not_upgraded() {
    let scene = Scene::new().await;
    let reader = trying(Share::Read);
    let token = grant(&*scene.ours, &reader).await.number();
    expect_refused_in_new_realm(&scene, scene.ours.convert(&reader, token, Share::Write)).await;
}

#[tokio::test]
async fn run_records_are_closed_to_the_old_realm() {
    let scene = Scene::new().await;
    expect_refused_in_new_realm(&scene, scene.ours.read_runs(&job())).await;

    let scene = Scene::new().await;
    let holder = holding(&scene.ours, trying(Share::Lock)).await;
    expect_refused_in_new_realm(&scene, scene.ours.replace_runs(&job(), Some(&holder), None, Some("started"))).await;
    assert!(scene.theirs.read_runs(&job()).await.unwrap().is_none());
}

#[tokio::test]
async fn handle_of_the_old_realm_cannot_replace_the_new_one() {
    let scene = Scene::new().await;
    scene.theirs.new_realm().await.unwrap();
    assert_eq!(scene.ours.new_realm().await.unwrap_err().kind(), ErrorKind::InvalidConfig);
    grant(&*scene.theirs, &trying(Share::Lock)).await;
}

#[tokio::test]
async fn first_two_handles_agree_on_the_realm() {
    let endpoints = shared_server().endpoints();
    let prefix = format!("{}/", unique_name("unused"));
    let clock = Clock::system();
    let relay = Relay::to(&endpoints[0]).await;
    let mut slow = pin!(non_retrying_store_in(&prefix, vec![relay.endpoint.clone()], &clock));
    // It has read that there is no realm.
    let creation = relay.hold_last(&["%realm", "%realm"], &mut slow).await;
    let fast = non_retrying_store_in(&prefix, endpoints, &clock).await;
    creation.deliver().await;
    assert_eq!(slow.await.realm(), fast.realm());
}
