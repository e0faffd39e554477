//! URLs that were written for other clients, or that a deployment tool has left unfinished.

use lock_core::{Registry, StoreUrl};

fn refusal(text: &str) -> String {
    text.parse::<StoreUrl>().expect_err(text).to_string()
}

#[test]
fn kubernetes_variable_is_refused_unless_it_is_encoded_or_in_a_secret() {
    for text in ["redis://h?prefix=$(STAGE):", "etcd://h/$(stage)/locks", "sqlite:/$(DIR)/a.db", "host=h dbname=$(DB)"]
    {
        assert!(refusal(text).contains("unexpanded variable"), "{}", refusal(text));
    }
    for text in ["redis://:a$(b)@h", "redis://h?password=$(a)", "mongodb://h/app?authSource=$external"] {
        text.parse::<StoreUrl>().expect(text);
    }
    let encoded = "redis://h?prefix=%24(STAGE):";
    assert_eq!(encoded.parse::<StoreUrl>().unwrap().to_string(), encoded);
}

#[test]
fn sentinel_service_after_a_hash_is_refused_with_its_parameter() {
    for end in [":26379/2#S3CRET", ":26379#S3CRET", "#S3CRET", ":1,b:2?timeout=1s#S3CRET", "/main#S3CRET"] {
        let error = refusal(&format!("redis-sentinel://:a#b@h{end}"));
        assert!(error.contains("?sentinelMasterId=") && !error.contains("S3CRET"), "{end}: {error}");
    }
    let url: StoreUrl = "redis-sentinel://:a#b@h/main?sentinel_password=c#d".parse().unwrap();
    assert_eq!((url.password(), url.value("sentinel_password")), (Some("a#b"), Some("c#d")));
}

#[test]
fn keyword_may_have_capitals() {
    for text in ["host=h TimeZone=Asia/Shanghai", "TimeZone=Asia/Shanghai host=h"] {
        let url: StoreUrl = text.parse().expect(text);
        assert_eq!((url.value("host"), url.value("TimeZone")), (Some("h"), Some("Asia/Shanghai")));
    }
    // A misplaced Base64 secret must not become the name of a parameter, which messages show.
    assert!(!refusal("SecretSecret==").contains("SecretSecret"));
}

#[test]
fn tls_scheme_gets_the_forms_of_redis_and_nats() {
    let error = Registry::new().init_script(&"tls://h:6380".parse().unwrap()).unwrap_err().to_string();
    assert!(error.contains("rediss://HOST") && error.contains("nats://HOST"), "{error}");
}

#[test]
fn jdbc_prefix_survives_the_way_to_another_process() {
    let text = "jdbc:postgresql://h/db?ssl=true";
    let url: StoreUrl = text.parse().unwrap();
    assert_eq!((url.reveal(), url.to_string()), (text.to_owned(), text.to_owned()));
    assert!(url.is_same_store(&"postgresql://h/db?ssl=true".parse().unwrap()));
}
