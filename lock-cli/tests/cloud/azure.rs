//! The command on Azurite.

use std::sync::LazyLock;

use lock_testkit::Azurite;

use crate::host::{Host, Service};

static AZURITE: LazyLock<Azurite> = LazyLock::new(Azurite::start);

const CONNECTION_STRING: &str = "AZURE_STORAGE_CONNECTION_STRING";
const ACCOUNT: (&str, &str) = ("AZURE_STORAGE_ACCOUNT", "testaccount");

fn host(location: &str, endpoint: &str) -> Host {
    Host::new(&format!("az://{location}?endpoint={endpoint}&connect_timeout=30s"))
}

#[test]
fn azure_takes_a_key_or_a_signature_from_each_source() {
    let (endpoint, key) = (AZURITE.endpoint(), Azurite::LOGIN.split_once(':').unwrap().1);
    let host = host("locks/sources", &endpoint);
    host.lock(&[ACCOUNT, ("AZURE_STORAGE_KEY", key)]).unwrap();
    host.lock(&[("AZURE_STORAGE_ACCOUNT_NAME", ACCOUNT.1), ("AZURE_STORAGE_ACCOUNT_KEY", key)]).unwrap();
    host.lock(&[ACCOUNT, ("AZURE_STORAGE_SAS_TOKEN", Azurite::SAS), (CONNECTION_STRING, "")]).unwrap();
    let sas = Azurite::SAS.replace('%', "%25").replace('&', "%26");
    let url =
        format!("az://locks/sources?endpoint={endpoint}&account=testaccount&sas_token={sas}&response_timeout=30s");
    host.lock(&[("LEASEHOLD_STORE", &url), (CONNECTION_STRING, "ignored")]).unwrap();
    for login in
        [format!("AccountName=testaccount;AccountKey={key}"), format!("SharedAccessSignature={}", Azurite::SAS)]
    {
        let text = format!("DefaultEndpointsProtocol=http;{login};BlobEndpoint={endpoint}/;");
        host.lock(&[("LEASEHOLD_STORE", "az://locks/sources?response_timeout=30s"), (CONNECTION_STRING, &text)])
            .unwrap();
    }
    assert_eq!(host.metadata.requests(), [""; 0]);
}

#[test]
fn azure_mistakes_are_one_line_without_secrets() {
    let (endpoint, key) = (AZURITE.endpoint(), Azurite::LOGIN.split_once(':').unwrap().1);
    host("missing", &endpoint).assert_refused(&[ACCOUNT, ("AZURE_STORAGE_KEY", key)], "create the container");
    let (host, other) = (host("locks", &endpoint), format!("az://locks?endpoint={endpoint}&account=other"));
    for (variables, expected) in [
        (&[][..], "no storage account"),
        (&[ACCOUNT, ("AZURE_STORAGE_KEY", "s3cretAA")], "check the credentials"),
        (&[ACCOUNT, ("AZURE_STORAGE_KEY", "s3cret!")], "AZURE_ variables"),
        (&[ACCOUNT, ("AZURE_CLIENT_SECRET", "s3cret")], "AZURE_TENANT_ID"),
        (&[ACCOUNT, ("AZURE_STORAGE_KEY", key), ("LEASEHOLD_STORE", &other)], "are for \"testaccount\""),
        (&[(CONNECTION_STRING, "AccountKey=s3cret")], "invalid connection string"),
        (&[("LEASEHOLD_STORE", "AccountName=a;AccountKey=s3cret")], CONNECTION_STRING),
    ] {
        host.assert_refused(variables, expected);
    }
    assert_eq!(host.metadata.requests(), [""; 0]);
}

/// Azurite would need TLS and a signed token, so the test only checks what is sent.
#[test]
fn azure_sends_the_token_of_a_managed_identity() {
    let server = Service::start(|_| (403, "<Code>AuthorizationPermissionMismatch</Code>".to_owned()));
    let mut host = host("locks", &server.url);
    host.metadata = Service::start(|_| (200, r#"{"access_token": "s3cret", "expires_on": "4102444800"}"#.to_owned()));
    host.assert_refused(&[ACCOUNT], "Storage Blob Data Contributor");
    assert!(server.requests()[0].contains("authorization: Bearer s3cret\n"), "{:?}", server.requests());
}

#[test]
fn repeat_runs_each_period_once_on_azure() {
    crate::repeating::check(&AZURITE.url("repeating"));
}

#[test]
fn azure_reads_only_its_own_variables_in_a_fixed_order() {
    let (endpoint, key) = (AZURITE.endpoint(), Azurite::LOGIN.split_once(':').unwrap().1);
    let host = Host::new("az://locks/variables?connect_timeout=30s");
    let other = Service::start(|_| (404, String::new()));
    let own = [ACCOUNT, ("AZURE_STORAGE_ENDPOINT", &*endpoint), ("AZURE_STORAGE_ACCOUNT_KEY", key)];
    let stray =
        [("AZURE_ENDPOINT", &*other.url), ("AZURE_STORAGE_TOKEN", "s3cret"), ("AZURE_STORAGE_MASTER_KEY", "AAAA")];
    host.assert_locks_in_any_order(&[own, stray].concat());
    assert_eq!(other.requests(), [""; 0]);
    assert_eq!(host.metadata.requests(), [""; 0]);
}

#[test]
fn azure_signature_in_a_connection_string_fits_the_named_account() {
    let text = format!("BlobEndpoint={};SharedAccessSignature={}", AZURITE.endpoint(), Azurite::SAS);
    Host::new("az://locks/named?account=testaccount").lock(&[(CONNECTION_STRING, &text)]).unwrap();
}
