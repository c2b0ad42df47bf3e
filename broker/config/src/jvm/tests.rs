//! Tests of the syntax and the treatment of JVM options.

use super::*;
use crate::settings::{Origin, Setting, Settings};
use crate::{BrokerConfig, LoadedConfig, Sources};

fn environment(options: &str) -> Vec<(String, String)> {
    vec![("KAFKA_OPTS".to_owned(), options.to_owned())]
}

fn load(options: &str, overrides: &[&str]) -> Result<LoadedConfig, String> {
    let overrides = overrides.iter().map(|entry| (*entry).to_owned()).collect();
    let sources = Sources { environment: environment(options), overrides, file: None };
    BrokerConfig::load(&sources).map_err(|error| error.to_string())
}

#[test]
fn parses_quotes_and_applies_the_last_definition() {
    let mut variables = environment(r#"-Da=1 -Db="x y" -Dc=it's "-Dd=4 -De" -Da=2"#);
    variables.push(("JAVA_TOOL_OPTIONS".to_owned(), "-Da=0 -Df=6".to_owned()));
    let jvm = SystemProperties::parse(&variables);
    let values = ["a", "b", "c", "d", "e", "f"].map(|name| jvm.get(name).unwrap());
    assert_eq!(values, ["2", "x y", "it's", "4", "", "6"]);
}

#[test]
fn unsupported_security_options_prevent_startup() {
    for option in [
        "-Djdk.tls.server.SignatureSchemes=secret",
        "-Djdk.tls.client.protocols=TLSv1.3",
        "-Djava.security.manager",
        "-DsocksProxyHost=secret",
        "-Dhttps.proxyHost=http://secret",
        "-Dcom.redhat.fips=true",
        "@options",
    ] {
        let error = load(option, &[]).unwrap_err();
        assert!(error.contains("KAFKA_OPTS") && !error.contains("secret"), "{error}");
    }
    let usual = "-Xmx1g -Djava.awt.headless=true -Djdk.tls.ephemeralDHKeySize=2048 -Dcom.redhat.fips=false \
                 -Dsun.security.krb5.debug=true -Dcom.sun.management.jmxremote.ssl=false -javaagent:a.jar";
    let warnings = load(usual, &[]).unwrap().warnings;
    assert_eq!(warnings.iter().filter(|warning| warning.contains("KAFKA_OPTS")).count(), 1);
}

#[test]
fn options_that_restrict_nothing_allow_startup() {
    for option in [
        "-Djava.security.krb5.realm= -Djava.security.krb5.kdc=",
        "-Djavax.net.ssl.keyStore=jmx.jks -Djavax.net.ssl.keyPassword=a -Djavax.net.ssl.keyStoreProvider=SUN",
        "-Djdk.security.allowNonCaAnchor=true -Dcom.sun.security.enableAIAcaIssuers=true",
        "-Djdk.tls.useExtendedMasterSecret=false -Djdk.tls.maxCertificateChainLength=15",
        "-Dsun.security.jgss.native=true -Dsun.security.jgss.lib=libgssapi_krb5.so",
        "-Dsun.net.spi.nameservice.provider.1=dns,sun",
        "-Dorg.bouncycastle.fips.approved_only=false",
        "-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls=*",
    ] {
        load(option, &["sasl.oauthbearer.jwks.endpoint.url=https://idp/keys"]).unwrap();
    }
}

#[test]
fn revocation_checking_needs_revocation_lists() {
    let option = "-Dcom.sun.net.ssl.checkRevocation=true -Dcom.sun.security.enableCRLDP=true";
    let configs = [
        "listeners=SSL://localhost:9093",
        "inter.broker.listener.name=SSL",
        "ssl.client.auth=required",
        "barnabas.ssl.crl.location=crl.pem",
    ];
    assert!(load(option, &configs[..3]).unwrap_err().contains("set barnabas.ssl.crl.location"));
    load(option, &configs).unwrap();
    let config = load(option, &configs[..2]).unwrap().config;
    let required = Setting { value: "required".to_owned(), origin: Origin::Dynamic };
    let dynamic = Settings::from([("listener.name.ssl.ssl.client.auth".to_owned(), required)]);
    assert!(config.with_dynamic(Settings::new(), dynamic).is_err());
}

#[test]
fn allow_lists_restrict_configs() {
    for (property, config) in [
        ("sasl.oauthbearer.allowed.urls", "sasl.oauthbearer.jwks.endpoint.url=b"),
        ("sasl.oauthbearer.allowed.files", "sasl.oauthbearer.assertion.file=b"),
        ("allowed.login.modules", "listener.name.a.plain.sasl.jaas.config=b required;"),
    ] {
        load(&format!("-Dorg.apache.kafka.{property}=a,b"), &[config]).unwrap();
        let error = load(&format!("-Dorg.apache.kafka.{property}=a"), &[config]).unwrap_err();
        assert!(error.contains("is not allowed"), "{error}");
    }
}

#[test]
fn dynamic_jaas_config_cannot_introduce_a_url() {
    let key = "listener.name.a.oauthbearer.sasl.jaas.config";
    for option in ["oauth.jwks.endpoint.uri", "oauth.token.endpoint.uri"] {
        let jaas = |host: &str| format!("Module required {option}=\"https://{host}\";");
        let accepts = |options: &str, value: String| {
            let config = load(options, &[&format!("{key}={}", jaas("idp"))]).unwrap().config;
            let setting = Setting { value, origin: Origin::Dynamic };
            config
                .with_dynamic(Settings::new(), Settings::from([(key.to_owned(), setting)]))
                .is_ok()
        };
        let allowing =
            |urls: &str| format!("-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={urls}");
        assert!(accepts("", jaas("idp")));
        assert!(accepts(&allowing("https://other"), jaas("other")));
        assert!(!accepts(&allowing("*"), jaas("other")));
        assert!(!accepts("", jaas("other")));
    }
}

#[test]
fn disabled_algorithms_are_enforced_or_prevent_startup() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let policy = |entries: &str| {
        std::fs::write(file.path(), format!("jdk.tls.disabledAlgorithms={entries}")).unwrap();
        let loaded = load(&format!("-Djava.security.properties=={}", file.path().display()), &[]);
        loaded.map(|loaded| loaded.config.jvm().algorithms.clone())
    };
    let usual = "TLSv1, ECDH, DHE_RSA, TLS_RSA_*, DH keySize < 2048, RSA keySize < 2048, SHA1 jdkCA & usage TLSServer";
    let usual = policy(usual).unwrap();
    let strict = policy("TLSv1.2, AES_128_GCM, SHA1").unwrap();
    for name in ["TLSv1.2", "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256"] {
        assert!(usual.allows(name) && !strict.allows(name), "{name}");
    }
    assert!(usual.allows_sha1() && !strict.allows_sha1());
    for entry in ["RSA keySize < 3072", "RSA keySize <= 2048", "Ed25519"] {
        assert!(policy(entry).unwrap_err().contains("cannot enforce"), "{entry}");
    }
}

#[test]
fn selects_proxy_by_scheme_and_host() {
    let jvm = SystemProperties::parse(&environment(
        "-Dhttps.proxyHost=proxy -Dhttp.nonProxyHosts=*.Local|10.*",
    ));
    assert_eq!(jvm.proxy_for("https", "idp.example").unwrap(), "http://proxy:443");
    assert_eq!(jvm.proxy_for("http", "idp.example"), None);
    for host in ["idp.local", "10.0.0.1", "localhost"] {
        assert_eq!(jvm.proxy_for("https", host), None);
    }
}
