//! Frozen: programs and URLs of `e1372ec`.

use crate::compat::{Outcome, SECOND};

#[tokio::test(start_paused = true)]
async fn reentrant_call_uses_the_lease_around_it() -> Outcome {
    let locks = leasehold::connect("memory:").await?;
    let lock = locks.lock("account").wait(SECOND);
    let work = async |outer: &leasehold::LockGuard| -> Outcome {
        let inner = lock.reentrant().run(async |inner| inner.holder()).await?;
        assert_eq!(inner, outer.holder());
        assert!(lock.try_acquire().await?.is_none());
        Ok(())
    };
    lock.reentrant().run(work).await??;
    assert!(lock.try_acquire().await?.is_some());
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn writer_can_read_but_reader_cannot_write() -> Outcome {
    let locks = leasehold::connect("memory:").await?;
    let lock = locks.rw_lock("accounts").wait(SECOND).reentrant();
    assert_eq!(lock.run_write(async |_| lock.run_read(async |_| 7).await).await??, 7);
    assert!(lock.run_read(async |_| lock.run_write(async |_| 7).await).await?.is_err());
    Ok(())
}

#[test]
fn thread_locks_the_same_name_again() -> Outcome {
    let locks = leasehold::blocking::connect("memory:")?;
    let lock = locks.lock("account").wait(60 * SECOND).reentrant();
    assert_eq!(lock.run(|_| lock.run(|_| 7))??, 7);
    Ok(())
}

#[test]
#[cfg(feature = "mongodb")]
fn mongodb_parameters_are_accepted() -> Outcome {
    use leasehold::mongodb::MongoDbDriver;
    use leasehold::store::Driver as _;

    // This checks the URL without connecting. The files only have to exist.
    let check = |url: String| MongoDbDriver.init_script(&url.parse()?);
    for parameters in [
        "collection=locks&durable=true&clock_skew=2s&connect_timeout=4s&response_timeout=6s",
        "ca=Cargo.toml&certificate=Cargo.toml&key=Cargo.toml",
        "tls=true&tlsCAFile=Cargo.toml&tlsCertificateKeyFile=Cargo.toml",
        "appName=app&authMechanism=SCRAM-SHA-256&authSource=admin&directConnection=false&replicaset=rs0",
        "w=1&journal=false&retryWrites=true&readPreference=secondary&maxPoolSize=5&socketTimeoutMS=100",
    ] {
        check(format!("mongodb://u:p@a.invalid,b.invalid:27018/app?{parameters}"))?;
        check(format!("mongodb+srv://u:p@db.example.invalid/app?{parameters}"))?;
    }
    assert!(check("mongodb://a.invalid/app?colection=locks".to_owned()).is_err());
    Ok(())
}
