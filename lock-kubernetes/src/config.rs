//! [`KubernetesConfig`], and its URL.

use std::path::PathBuf;
use std::time::Duration;
use std::{env, fs};

use lock_cas::CasConfig;
use lock_core::kit::{CredentialHelper, TIMEOUT_RANGE, check_duration};
use lock_core::{Error, Result, StoreUrl, StoreUrlExt as _};

const KEYS: [&str; 8] =
    ["clock_skew", "context", "durable", "kubeconfig", "login_timeout", "prune_after", "response_timeout", "server"];
const POD_NAMESPACE_FILE: &str = "/var/run/secrets/kubernetes.io/serviceaccount/namespace";

/// The settings of a [`KubernetesStore`](crate::KubernetesStore).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct KubernetesConfig {
    /// The namespace of the Leases.
    pub namespace: String,
    /// The kubeconfig file. The default is `KUBECONFIG`, else the pod's service account, else `~/.kube/config`.
    pub kubeconfig: Option<PathBuf>,
    /// The kubeconfig's context. The default is its current one.
    pub context: Option<String>,
    /// The API server to use instead of the one in the kubeconfig or the pod, such as `https://10.0.0.1:6443`.
    pub server: Option<String>,
    /// Set it to false if the cluster's storage can lose an acknowledged write.
    pub durable: Option<bool>,
    /// The time limit of one call. The default is 5 s.
    pub response_timeout: Duration,
    /// The time limit of the kubeconfig's credential plugin. The default is 60 s.
    pub login_timeout: Duration,
    /// How far the clocks of the API servers may differ. The default is 1 s.
    pub clock_skew: Duration,
    /// New names delete the Leases of names that have been unused for this long. The default is 7 days, and zero keeps
    /// them.
    pub prune_after: Duration,
}

impl KubernetesConfig {
    /// Creates the default configuration for a namespace.
    pub fn new(namespace: impl Into<String>) -> KubernetesConfig {
        KubernetesConfig {
            namespace: namespace.into(),
            kubeconfig: None,
            context: None,
            server: None,
            durable: None,
            response_timeout: Duration::from_secs(5),
            login_timeout: CredentialHelper::DEFAULT_TIMEOUT,
            clock_skew: Duration::from_secs(1),
            prune_after: CasConfig::DEFAULT_PRUNE_AFTER,
        }
    }

    /// Parses `kubernetes://NAMESPACE`, or in a pod `kubernetes://` for the pod's namespace. Its parameters have the
    /// names of the fields.
    ///
    /// # Errors
    ///
    /// [`InvalidConfig`](lock_core::ErrorKind::InvalidConfig) for any other form, or an invalid parameter.
    pub fn from_url(url: &StoreUrl) -> Result<KubernetesConfig> {
        url.only_keys(&KEYS)?;
        let (hosts @ ([] | [(_, None)]), "" | "/", None) = (url.hosts(), url.path(), url.user()) else {
            return Err(Error::invalid_config(
                "the URL is not of the form kubernetes://NAMESPACE; the server and the login come from the kubeconfig or the pod",
            ));
        };
        let default = KubernetesConfig::new(hosts.first().map_or("", |(namespace, _)| namespace));
        let mut config = KubernetesConfig {
            kubeconfig: url.value("kubeconfig").map(PathBuf::from),
            context: url.value("context").map(str::to_owned),
            server: url.value("server").map(str::to_owned),
            durable: url.flag("durable")?,
            response_timeout: url.duration("response_timeout")?.unwrap_or(default.response_timeout),
            login_timeout: url.duration("login_timeout")?.unwrap_or(default.login_timeout),
            clock_skew: url.duration("clock_skew")?.unwrap_or(default.clock_skew),
            prune_after: CasConfig::prune_after_of(url)?,
            ..default
        };
        if hosts.is_empty() {
            // A kubeconfig's namespace differs between users, whose locks would not exclude each other.
            let own = config.uses_service_account().then(|| fs::read_to_string(POD_NAMESPACE_FILE).ok()).flatten();
            let text = "only a pod with a service account may omit the namespace; use kubernetes://NAMESPACE";
            config.namespace = own.ok_or_else(|| Error::invalid_config(text))?.trim().to_owned();
        }
        config.check().map(|()| config)
    }

    pub(crate) fn uses_service_account(&self) -> bool {
        let is_set = |name: &str| env::var_os(name).is_some_and(|value| !value.is_empty());
        self.kubeconfig.is_none()
            && self.context.is_none()
            && !is_set("KUBECONFIG")
            && is_set("KUBERNETES_SERVICE_HOST")
    }

    pub(crate) fn check(&self) -> Result<()> {
        let name = &self.namespace;
        let is_valid = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
        if !(1..=63).contains(&name.len()) || !name.bytes().all(is_valid) {
            let text = format!("invalid namespace {name:?}; use up to 63 lowercase letters, digits and hyphens");
            return Err(Error::invalid_config(text));
        }
        CasConfig::check_prune_after(self.prune_after)?;
        check_duration("response_timeout", self.response_timeout, &TIMEOUT_RANGE)?;
        check_duration("login_timeout", self.login_timeout, &TIMEOUT_RANGE)?;
        check_duration("clock_skew", self.clock_skew, &TIMEOUT_RANGE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn url_names_only_a_namespace() {
        let parse = |url: &str| KubernetesConfig::from_url(&url.parse().unwrap());
        let config = parse("kubernetes://locks?context=eu&clock_skew=3s").unwrap();
        assert_eq!((&*config.namespace, config.context.as_deref()), ("locks", Some("eu")));
        assert_eq!(config.clock_skew, Duration::from_secs(3));
        for rest in ["locks:6443", "locks/app", "a,b", "app:s3cret@locks", "api.test", "locks?prefix=a", "?context=eu"]
        {
            let error = parse(&format!("kubernetes://{rest}")).unwrap_err().to_string();
            assert!(!error.contains("s3cret"), "{error}");
        }
    }
}
