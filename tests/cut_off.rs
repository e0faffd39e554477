//! `docs/guides/testing.md` shows the first test.

use leasehold::testing::{Call, Disturbance, TestStore};

#[tokio::test(start_paused = true)]
async fn another_worker_takes_over_from_one_that_is_cut_off() -> leasehold::Result<()> {
    let store = TestStore::new();
    let cut_off = store.client();
    let former = cut_off.locks().lock("export").acquire().await?;
    for call in [Call::Request, Call::Renew, Call::Release] {
        cut_off.always(call, Disturbance::Hang);
    }

    let next = store.locks().lock("export").acquire().await?; // waits until the first lease has expired
    assert!(!former.is_valid());
    assert!(next.token() > former.token());
    Ok(())
}

#[test]
fn guide_prints_that_test() {
    let (_, code) = include_str!("cut_off.rs").split_once("\n\n").expect("a first line, and the code");
    let (printed, _) = code.split_once("\n#[test]").expect("this test");
    assert!(include_str!("../docs/guides/testing.md").contains(printed), "the guide and tests/cut_off.rs differ");
}
