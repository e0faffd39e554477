//! Kubernetes and S3: record format 1 (c64a118). Only the full tier installs their servers.

use crate::compat::text::replace;

/// Hides tokens, random write IDs, and times that the server's clock rounds either way.
fn mask_record(dump: &str) -> String {
    let numbers = r"\b(counter|token|beat|writes)\W+\d[\d,]*|\b\d{13}\b";
    replace(dump, numbers, |found| replace(found, r"\d[\d,]*", |_| "N".to_owned()))
}

#[cfg(feature = "kubernetes")]
mod kubernetes {
    use lock_testkit::Kubernetes;
    use serde_json::{Value, json};

    use crate::compat::program::THIRD;
    use crate::compat::stored::{Store, store_tests};
    use crate::compat::text::{GUID, replace};

    const LEASES: &str = "/apis/coordination.k8s.io/v1/namespaces/locks/leases";

    fn call(cluster: &Kubernetes, method: &str, body: &str) -> Value {
        let (status, reply) = cluster.request(method, LEASES, body).unwrap();
        assert!(status < 300, "{method}: {reply}");
        serde_json::from_str(&reply).unwrap()
    }

    impl Store for Kubernetes {
        const NAME: &str = "kubernetes";
        const HAS_QUEUE: bool = false;

        fn start() -> Kubernetes {
            let cluster = Kubernetes::start();
            cluster.create_namespace("locks");
            cluster
        }

        fn url(&self) -> String {
            format!("{}&response_timeout=30s", self.admin_url("locks"))
        }

        /// One Lease per line, without the fields that only other clients read.
        fn dump(&self) -> String {
            let line = |lease: &Value| {
                let [name, labels, annotations] = ["name", "labels", "annotations"].map(|key| &lease["metadata"][key]);
                let metadata = json!({ "name": name, "labels": labels, "annotations": annotations });
                let spec = json!({ "holderIdentity": lease["spec"]["holderIdentity"] });
                format!("{}\n", json!({ "metadata": metadata, "spec": spec }))
            };
            call(self, "GET", "")["items"].as_array().unwrap().iter().map(line).collect()
        }

        fn load(&self, dump: &str) {
            call(self, "DELETE", "");
            // The realm includes the UID of its Lease, which the server chooses.
            let (realm, locks): (Vec<_>, Vec<_>) = dump.lines().partition(|lease| lease.contains("lh-realm"));
            let Some(realm) = realm.first() else { return };
            let uid = call(self, "POST", realm)["metadata"]["uid"].as_str().unwrap().to_owned();
            for lease in locks {
                call(self, "POST", &replace(lease, GUID, |_| uid.clone()));
            }
        }

        fn server_id(&self) -> Option<String> {
            let (_, realm) = self.request("GET", &format!("{LEASES}/lh-realm"), "").unwrap();
            serde_json::from_str::<Value>(&realm).unwrap()["metadata"]["uid"].as_str().map(str::to_owned)
        }

        fn mask(dump: &str) -> String {
            super::mask_record(dump)
        }
    }

    store_tests!(Kubernetes, &[THIRD], #[ignore = "full tier"]);
}

#[cfg(feature = "s3")]
mod s3 {
    use lock_testkit::Minio;

    use crate::compat::program::THIRD;
    use crate::compat::stored::{Store, store_tests};

    fn call(server: &Minio, method: &str, path: &str, body: &str) -> String {
        let (status, reply) = server.request(method, &format!("/locks{path}"), body).unwrap();
        assert!(status < 300, "{method} {path}: {reply}");
        reply
    }

    fn keys(server: &Minio) -> Vec<String> {
        let listing = call(server, "GET", "", "");
        listing.split("<Key>").skip(1).map(|rest| rest.split('<').next().unwrap().to_owned()).collect()
    }

    impl Store for Minio {
        const NAME: &str = "s3";
        const HAS_QUEUE: bool = false;

        fn start() -> Minio {
            Minio::start()
        }

        fn url(&self) -> String {
            format!("{}&connect_timeout=30s&response_timeout=30s", Minio::url(self, "app"))
        }

        /// One object per line: its key, a space, and its body.
        fn dump(&self) -> String {
            keys(self).iter().map(|key| format!("{key} {}\n", call(self, "GET", &format!("/{key}"), ""))).collect()
        }

        fn load(&self, dump: &str) {
            for key in keys(self) {
                call(self, "DELETE", &format!("/{key}"), "");
            }
            for (key, body) in dump.lines().map(|line| line.split_once(' ').unwrap()) {
                call(self, "PUT", &format!("/{key}"), body);
            }
        }

        fn mask(dump: &str) -> String {
            super::mask_record(dump)
        }
    }

    store_tests!(Minio, &[THIRD], #[ignore = "full tier"]);
}
