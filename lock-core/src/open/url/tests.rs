//! Tests of [`StoreUrl`].

use std::time::Duration;

use super::*;
use crate::types::ErrorKind;

fn url(text: &str) -> StoreUrl {
    text.parse().unwrap()
}

#[test]
fn a_url_without_hosts_has_a_path() {
    for (text, path) in [("sqlite:locks.db", "locks.db"), ("sqlite:/a/b%20c", "/a/b c"), ("sqlite:///a", "/a")] {
        assert_eq!(url(text).path(), path);
        assert!(url(text).hosts().is_empty());
    }
}

#[test]
fn hosts_ports_login_and_keys_are_read() {
    let url = url("redis://me:p%40ss,w:rd@[::1]:7000,b/2?wait=1&ca=%2Fetc%2Fca.pem");
    assert_eq!((url.user(), url.password()), (Some("me"), Some("p@ss,w:rd")));
    assert_eq!(url.hosts(), [("::1".to_owned(), Some(7000)), ("b".to_owned(), None)]);
    assert_eq!((url.path(), url.value("ca")), ("/2", Some("/etc/ca.pem")));
    assert_eq!(url.number("wait").unwrap(), Some(1));
}

#[test]
fn the_forms_of_other_clients_are_read() {
    for (other, own) in [
        ("\u{feff} redis://h/2\r\n", "redis://h/2"),
        ("jdbc:postgresql://h/db?user=me@there", "jdbc:postgresql://h/db?user=me%40there"),
        ("postgresql+psycopg://h/db", "postgresql://h/db"),
        ("mysql2://h/db", "mysql://h/db"),
        ("valkeys://h", "rediss://h"),
        ("rediss://h:6379#insecure", "rediss://h:6379?insecure=true"),
        (
            r"host = h port=1 password='a \' b' port=2 user=a\ b",
            "postgres:?host=h&port=2&password=a%20'%20b&user=a%20b",
        ),
    ] {
        assert_eq!(url(other).with_standard_scheme(), url(own), "{other}");
    }
    assert_eq!(url("postgres://%2Frun:1,:2/db").hosts(), [("/run".to_owned(), Some(1)), (String::new(), Some(2))]);
    for text in ["host=h password=S3CRET two", "host=h password='S3CRET"] {
        let error = text.parse::<StoreUrl>().unwrap_err().to_string();
        assert!(error.contains("quote") && !error.contains("S3CRET"), "{error}");
    }
}

#[test]
fn a_go_dsn_is_refused_with_the_url_form() {
    for text in ["app:S3CRET@tcp(h:3306)/db?tls=true", "app@unix(/s)/db", "app:S3CRET@/db", "mysql://a:S3CRET@tcp(h)/d"]
    {
        let error = text.parse::<StoreUrl>().unwrap_err().to_string();
        assert!(error.contains("mysql://USER:PASSWORD@HOST") && !error.contains("S3CRET"), "{error}");
    }
}

#[test]
fn a_misspelled_parameter_gets_a_suggestion() {
    let error = url("x:?perfix=a").only_keys(&["ca", "prefix"]).unwrap_err().to_string();
    assert!(error.contains("did you mean prefix?"), "{error}");
}

#[test]
fn a_host_without_a_port_has_the_default_one() {
    let endpoints = url("etcd://a,[::1]:77").endpoints(2379);
    assert_eq!(endpoints, [("a".to_owned(), 2379), ("::1".to_owned(), 77)]);
    assert!(url("etcd:").endpoints(2379).is_empty());
}

#[test]
fn a_login_is_a_user_with_a_password() {
    let login = |text: &str| url(text).login().unwrap();
    assert_eq!(login("x://me:pw@h"), Some(("me".to_owned(), "pw".to_owned())));
    assert_eq!(login("x://:pw@h"), Some((String::new(), "pw".to_owned())));
    assert_eq!(login("x://h"), None);
    let error = url("x://hunter2@h").login().unwrap_err().to_string();
    assert!(error.contains("user:password@host") && !error.contains("hunter2"), "{error}");
}

#[test]
fn out_of_range_duration_is_refused() {
    let range = Duration::from_millis(1)..=Duration::from_secs(60);
    assert_eq!(url("x:y?t=60s").duration_in("t", &range).unwrap(), Some(Duration::from_secs(60)));
    assert_eq!(url("x:y").duration_in("t", &range).unwrap(), None);
    for (value, says) in [("0s", "t=0s is out of range: expected 1ms to 60s"), ("61s", "t=61s"), ("soon", "500ms")] {
        let error = url(&format!("x:y?t={value}")).duration_in("t", &range).unwrap_err();
        assert!(error.to_string().contains(says), "{error}");
    }
}

#[test]
fn foreign_parameter_error_names_our_equivalent() {
    let keys = ["response_timeout", "ca", "certificate", "key"];
    for (other, right) in [
        ("cert", "certificate"),
        ("timeout", "response_timeout"),
        ("sslrootcert", "ca"),
        ("sslcert", "certificate"),
        ("sslkey", "key"),
    ] {
        let error = url(&format!("etcds://h?{other}=1s")).only_keys(&keys).unwrap_err().to_string();
        let text = format!("unknown parameter {other:?} in a etcds: URL; use {right}; valid parameters: ");
        assert!(error.starts_with(&text), "{error}");
    }
    // The equivalent parameter is not suggested if this store does not accept it either.
    let error = url("etcd://h?cert=c.pem").only_keys(&["response_timeout"]).unwrap_err().to_string();
    assert!(!error.contains("certificate"), "{error}");
}

#[test]
fn display_and_debug_hide_secrets() {
    let url = url("redis://me:hunter2@h?sentinel_password=hunter3&x=1");
    assert_eq!(url.to_string(), "redis://me:***@h?sentinel_password=***&x=1");
    assert!(!format!("{url:?}").contains("hunter"));
    for text in ["consul://hunter2@h", "consul://hunter2:@h"] {
        assert_eq!(text.parse::<StoreUrl>().unwrap().to_string(), "consul://***@h");
    }
}

#[test]
fn unencoded_password_is_never_shown() {
    for password in
        ["1234/S3CRET", "1234?S3CRET", "12?k=S3CRET", "1234/S3/CRET", "/S3CRET", "1/S3CRET@x", "1/a?b=S3CRET"]
    {
        for text in [format!("redis://odd:{password}@h"), format!("postgres://app:{password}@h:5432/db?x=1")] {
            let error = text.parse::<StoreUrl>().unwrap_err();
            let shown = format!("{error} {error:?}");
            assert!(shown.contains("%2F") && !shown.contains("S3CRET") && !shown.contains("1234"), "{text}: {error}");
        }
    }
    // Unambiguous characters need no encoding.
    for password in ["p@ss", "a#b", "a:b", "a,b", "a#b@c"] {
        let url = url(&format!("redis://odd:{password}@h/0"));
        assert_eq!((url.password(), url.path()), (Some(password), "/0"));
        assert!(!format!("{url} {url:?}").contains(password));
    }
    assert_eq!(url("sqlite:/home/me@here/x.db").path(), "/home/me@here/x.db");
    assert_eq!(url("redis://h/a%40b?k=%40").path(), "/a@b");
}

#[test]
fn postgres_login_without_slashes_is_refused_with_the_url_form() {
    for text in [
        "postgres:S3CRET@db:5432",
        "postgres:S3CRET@db/orders",
        "postgres:S3CRET@a:5432,b?sslmode=require",
        "postgres:S3CRET@S3CRET@[::1]:5432",
        "postgresql:/app:S3CRET@db/orders",
        "jdbc:postgresql:app:S3CRET@db/orders",
        "postgresql+psycopg:app:S3CRET@db/orders",
    ] {
        let error = text.parse::<StoreUrl>().unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidConfig, "{text}");
        let shown = format!("{error:?}");
        assert!(shown.contains("postgres://USER:PASSWORD@HOST/DATABASE") && !shown.contains("S3CRET"), "{shown}");
    }
}

#[test]
fn path_with_an_at_sign_is_accepted_where_it_can_be_meant() {
    for (text, path) in [
        ("postgres:my@db", "my@db"),
        ("postgres:my@db?host=/run/postgresql&port=5433", "my@db"),
        ("postgres:my%40db:5432/x", "my@db:5432/x"),
        ("postgres:///my@db:5432", "/my@db:5432"),
        ("sqlite:me@here/locks.db", "me@here/locks.db"),
    ] {
        assert_eq!(url(text).path(), path);
    }
}

#[test]
fn missing_scheme_error_suggests_a_url() {
    for text in ["127.0.0.1:6379", "redis.example.com:6379"] {
        let error = text.parse::<StoreUrl>().unwrap_err().to_string();
        assert!(error.contains("redis://HOST") && !error.contains(text), "{error}");
    }
    assert!("localhost".parse::<StoreUrl>().unwrap_err().to_string().contains("redis://HOST"));
    // A word may be a scheme: only the registry knows the schemes.
    assert!(url("localhost:6379").as_host_and_port().unwrap().contains("redis://HOST"));
    assert_eq!(url("sqlite:x6379").as_host_and_port(), None);
}

#[test]
fn errors_name_valid_input_and_hide_secrets() {
    for text in [
        "",
        "no scheme",
        "HTTP://x",
        "a://h:99999/",
        "a://:hunter2@/",
        "a://u:hunter2@h:port",
        "a:p?key",
        "a:p?k=1&k=2",
    ] {
        let refusal = text.parse::<StoreUrl>().map(|url| url.hosts().len());
        if let Err(error) = refusal {
            assert_eq!(error.kind(), ErrorKind::InvalidConfig);
            assert!(!error.to_string().contains("hunter2"), "{error}");
        } else {
            assert_eq!(text, "a://:hunter2@/", "{text:?} is accepted");
        }
    }
    let error = url("sqlite:x?tpyo=1").only_keys(&["busy", "prefix"]).unwrap_err();
    assert_eq!(error.to_string(), "unknown parameter \"tpyo\" in a sqlite: URL; valid parameters: busy, prefix");
    let error = url("sqlite:x?tpyo=1").only_keys(&[]).unwrap_err();
    assert_eq!(error.to_string(), "unknown parameter \"tpyo\" in a sqlite: URL; it takes no parameters");
    let error = url("x:y?t=soon").duration("t").unwrap_err();
    assert!(error.to_string().starts_with("the URL's parameter t is invalid: expected a duration"), "{error}");
}

#[test]
fn stray_text_is_refused_with_its_encoding() {
    for (text, remedy) in [
        ("redis://h?prefix=${ENV}:", "\"prefix\" has an unexpanded variable"),
        ("etcd://h/$ENV/locks", "%24"),
        ("sqlite:/{{ env }}/locks.db", "%7B"),
        ("sqlite:locks.db # main", "%23"),
        ("rediss://h?prefix=a#insecure", "%23"),
        ("zk://a/app,b/app", "a:2181,b:2181/app"),
        ("host=h dbname=${DB}", "`dbname` has an unexpanded variable"),
    ] {
        let error = text.parse::<StoreUrl>().unwrap_err();
        assert!(error.kind() == ErrorKind::InvalidConfig && error.to_string().contains(remedy), "{text}: {error}");
    }
}

#[test]
fn secret_inside_another_value_is_refused_unquoted() {
    for text in [
        "host=h;port=1;password=S3cret",
        "host=h dbname=db;password=S3cret",
        "postgres://h?sslmode=require%20password=S3cret",
    ] {
        let error = text.parse::<StoreUrl>().unwrap_err().to_string();
        assert!(error.contains("contains a secret parameter") && !error.contains("S3cret"), "{text}: {error}");
    }
}

#[test]
fn encoded_text_and_passwords_are_not_stray() {
    for text in
        ["redis://h?prefix=%24%7BENV}:", "zk://a/app%2Cb/%23", "sqlite:a,b.db", "sqlite:100%.db", "etcd://h/a$b"]
    {
        assert_eq!(url(text).to_string(), text);
    }
    assert_eq!(url("redis://:$A#%@h").password(), Some("$A#%"));
    assert_eq!(url("redis://h?password=${A}#").value("password"), Some("${A}#"));
    assert_eq!(url("host=h password=${A}").value("password"), Some("${A}"));
}

#[test]
fn misplaced_password_is_refused_or_hidden() {
    for text in [
        "S3CRET.S3CRET",
        "/S3CRET",
        "redis://h/S3CRET",
        "redis://h:1,password=S3CRET",
        "redis://h/${S3CRET}",
        "postgres://h;password=S3CRET",
        "postgres://h/db;password=S3CRET",
        "postgres://h/db?sslmode=require?password=S3CRET",
        "postgres://app;S3CRET:x@h/db",
        "postgres://h/db?user=app:S3CRET",
        "etcds://h?key=-----BEGIN%20S3CRET",
    ] {
        let shown = format!("{:?} {}", text.parse::<StoreUrl>(), without_secrets(text, true));
        assert!(!shown.contains("S3CRET"), "{shown}");
    }
}

#[test]
fn setting_without_a_secret_keeps_its_text() {
    for text in ["postgres://app@h/db", "sqlite:a%3Fb.db", "host=h user=app", "redis://h/2?prefix=a%26b"] {
        assert_eq!(without_secrets(text, false), text);
    }
    assert_eq!([true, false].map(|file| without_secrets("redis://app@h", file)), ["redis://app@h", "redis://***@h"]);
}
