//! Record format 1, on Kubernetes and S3 (0.1.0c and later) and on Azure (0.1.1).
//!
//! Only the full tier installs their servers.

use crate::compat::text::replace;

/// Hides tokens, random write IDs, and times that the server's clock rounds either way.
pub(super) fn mask_record(dump: &str) -> String {
    let numbers = r"\b(counter|token|beat|writes)\W+\d[\d,]*|\b\d{13}\b";
    replace(dump, numbers, |found| replace(found, r"\d[\d,]*", |_| "N".to_owned()))
}

#[cfg(feature = "kubernetes")]
mod kubernetes {
    use lock_testkit::Kubernetes;
    use serde_json::{Value, json};

    use crate::compat::every_store::store_tests;
    use crate::compat::stored::Store;
    use crate::compat::text::{GUID, replace};

    const LEASES: &str = "/apis/coordination.k8s.io/v1/namespaces/locks/leases";

    fn call(cluster: &Kubernetes, method: &str, body: &str) -> Value {
        let (status, reply) = cluster.request(method, LEASES, body).unwrap();
        assert!(status < 300, "{method}: {reply}");
        serde_json::from_str(&reply).unwrap()
    }

    impl Store for Kubernetes {
        const NAME: &str = "kubernetes";
        const SINCE: &str = "0.1.0c";
        const QUEUE_SINCE: Option<&str> = Some("0.1.1");
        const LISTS_WAITERS_SINCE: &str = "0.1.2";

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

        /// A free Lease has an empty identity or none. Every release reads both as free.
        fn mask(dump: &str) -> String {
            super::mask_record(dump).replace(r#""holderIdentity":"""#, r#""holderIdentity":null"#)
        }
    }

    store_tests!(Kubernetes, #[ignore = "full tier"]);
}

#[cfg(feature = "s3")]
mod s3 {
    use lock_testkit::Minio;

    use crate::compat::every_store::store_tests;
    use crate::compat::stored::Store;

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
        const SINCE: &str = "0.1.0c";
        const QUEUE_SINCE: Option<&str> = Some("0.1.1");
        const LISTS_WAITERS_SINCE: &str = "0.1.2";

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

    store_tests!(Minio, #[ignore = "full tier"]);
}

#[cfg(feature = "azure")]
mod azure {
    use std::process::Command;

    use lock_testkit::Azurite;

    use crate::compat::every_store::store_tests;
    use crate::compat::program::stdout;
    use crate::compat::stored::Store;

    /// Sends a request for the container `locks`. `target` is the path and query below it, up to the signature.
    fn call(server: &Azurite, target: &str, options: &[&str]) -> String {
        let mut curl = Command::new("curl");
        curl.args(["--disable", "--silent", "--show-error", "--fail", "--noproxy", "*"]).args(options);
        stdout(curl.arg(format!("{}/locks{target}{}", server.endpoint(), Azurite::SAS)))
    }

    fn names(server: &Azurite) -> Vec<String> {
        let listing = call(server, "?restype=container&comp=list&", &[]);
        listing.split("<Name>").skip(1).map(|rest| rest.split('<').next().unwrap().to_owned()).collect()
    }

    impl Store for Azurite {
        const NAME: &str = "azure";
        const SINCE: &str = "0.1.1";
        const WITHOUT_RECORDS_FIXTURE: &[&str] = &["0.1.4", "0.1.5", "0.1.6", "0.1.7", "0.1.8"];
        const QUEUE_SINCE: Option<&str> = Some("0.1.1");
        const LISTS_WAITERS_SINCE: &str = "0.1.2";

        fn start() -> Azurite {
            Azurite::start()
        }

        fn url(&self) -> String {
            format!("{}&connect_timeout=30s&response_timeout=30s", Azurite::url(self, "app"))
        }

        /// One blob per line: its name, a space, and its body.
        fn dump(&self) -> String {
            names(self).iter().map(|name| format!("{name} {}\n", call(self, &format!("/{name}?"), &[]))).collect()
        }

        fn load(&self, dump: &str) {
            for name in names(self) {
                call(self, &format!("/{name}?"), &["--request", "DELETE"]);
            }
            for (name, body) in dump.lines().map(|line| line.split_once(' ').unwrap()) {
                let headers = ["--header", "x-ms-blob-type: BlockBlob", "--header", "content-type: application/json"];
                call(self, &format!("/{name}?"), &[&headers[..], &["--request", "PUT", "--data-raw", body]].concat());
            }
        }

        fn mask(dump: &str) -> String {
            super::mask_record(dump)
        }
    }

    store_tests!(Azurite, #[ignore = "full tier"]);
}
