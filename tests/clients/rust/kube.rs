//! Takes a Lease with `kube-leader-election`; see `tests/clients/README.md`.

use std::time::Duration;

use kube::config::{Config, KubeConfigOptions, Kubeconfig};
use kube_leader_election::{LeaseLock, LeaseLockParams, LeaseLockResult};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let arguments: Vec<_> = std::env::args().collect();
    let [_, file, namespace, name] = &*arguments else {
        return Err("usage: kube-client KUBECONFIG NAMESPACE NAME".into());
    };
    let mut config =
        Config::from_custom_kubeconfig(Kubeconfig::read_from(file)?, &KubeConfigOptions::default()).await?;
    // The test's server is on loopback.
    config.proxy_url = None;
    let params =
        LeaseLockParams { lease_name: name.clone(), holder_id: "other".into(), lease_ttl: Duration::from_secs(600) };
    let lock = LeaseLock::new(config.try_into()?, namespace, params);
    for line in std::io::stdin().lines() {
        if line? == "release" {
            lock.step_down().await?;
            println!("true");
            continue;
        }
        match lock.try_acquire_or_renew().await {
            Ok(LeaseLockResult::Acquired(_)) => println!("true"),
            Ok(LeaseLockResult::NotAcquired(_)) => println!("false"),
            Err(error) => println!("{error}"),
        }
    }
    Ok(())
}
