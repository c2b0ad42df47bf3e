//! Tests of the grants, assertions and refresh schedule of a token source.

use aws_lc_rs::encoding::AsDer as _;
use aws_lc_rs::rsa::{KeyPair, KeySize};
use aws_lc_rs::signature::{KeyPair as _, RSA_PKCS1_2048_8192_SHA256, UnparsedPublicKey};
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine as _};
use broker_config::LoginModules;
use broker_config::oauth::{OptionError, UnsecuredRules};
use tempfile::NamedTempFile;

use super::*;

const URL: &str = "token.endpoint.url=http://idp/token";

/// A P-256 key from `openssl pkcs8 -topk8 -passout pass:hush`.
const ENCRYPTED_KEY: &str = "MIHsMFcGCSqGSIb3DQEFDTBKMCkGCSqGSIb3DQEFDDAcBAhC1NdVCzjMkQICCAAw\
    DAYIKoZIhvcNAgkFADAdBglghkgBZQMEASoEEDq9gYUFjizYCmVzHNsXQvcEgZA5\
    byYSNo9/0YghD2MxJRFQ/Dd4JOyDaEIsanKSIKIOy0I0p/r6PO7iNVIJJRYkTXJz\
    6kX4hqZifCd2z24NV6XgkMgm5kLlfONyefQcZZoxwhlX8NAQ/SOO//nrqmX05eXT\
    n/ffQX1Ve+GpdpAef4Mp0o6kureNNhPKc0YTGj2M6J1d4OYAW68SQodUf2fjG6k=";

/// Reads configs that are separated by spaces. They may omit a prefix, such as `sasl.oauthbearer`.
fn read(configs: &str, jaas: &str) -> Result<OauthLogin, OptionError> {
    let pairs: Vec<(&str, &str)> =
        configs.split(' ').filter_map(|pair| pair.split_once('=')).collect();
    let value = |key: &str| pairs.iter().find(|pair| key.ends_with(pair.0)).map(|pair| pair.1);
    let module = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required";
    OauthLogin::for_client(value, &LoginModules::parse(&format!("{module} {jaas};")).unwrap())
}

/// Returns the `Authorization` header and the form of the token request.
fn token_request(configs: &str, jaas: &str) -> String {
    let TokenOrigin::Endpoint { endpoint, form } = read(configs, jaas).unwrap().origin else {
        panic!("{configs} {jaas} has no token endpoint");
    };
    let fields = endpoint.authorization.iter().chain(&form);
    let fields =
        fields.map(|(name, source)| format!("{name}={}", credentials::resolve(source).unwrap()));
    fields.collect::<Vec<_>>().join(" ").replace("urn:ietf:params:oauth:", "")
}

fn file(contents: &str) -> (NamedTempFile, String) {
    let file = NamedTempFile::new().unwrap();
    std::fs::write(file.path(), contents).unwrap();
    let path = file.path().display().to_string();
    (file, path)
}

#[test]
fn sends_the_form_of_each_grant() {
    let (_file, path) = file("JWT\n");
    let secret = "Basic=YTpi grant_type=client_credentials scope=c";
    assert_eq!(token_request(&format!("{URL} client.id=a client.secret=b scope=c"), ""), secret);
    assert_eq!(token_request(URL, "clientId=a clientSecret=b scope=c"), secret);
    let assertion = format!("{URL} assertion.file={path}");
    assert_eq!(
        token_request(&assertion, ""),
        "grant_type=client_credentials client_assertion_type=client-assertion-type:jwt-bearer client_assertion=JWT"
    );
    let grant = token_request(&format!("{assertion} retriever.class=JwtBearerJwtRetriever"), "");
    assert_eq!(grant, "grant_type=grant-type:jwt-bearer assertion=JWT");

    let handler = format!("{URL} login.callback.handler.class=JaasClientOauthLoginCallbackHandler");
    let client = r#"oauth.token.endpoint.uri="http://idp/token" oauth.client.id=a"#;
    let strimzi = |options: &str| token_request(&handler, &format!("{client} {options}"));
    assert_eq!(strimzi("oauth.client.secret=b oauth.scope=c"), secret);
    assert_eq!(
        strimzi("oauth.refresh.token=r"),
        "grant_type=refresh_token refresh_token=r client_id=a"
    );
    let encoded = BASE64_STANDARD.encode("a:b%2B%3D");
    assert_eq!(
        strimzi(r#"oauth.refresh.token=r oauth.client.secret="b+=""#),
        format!("Basic={encoded} grant_type=refresh_token refresh_token=r client_id=a")
    );
    assert_eq!(
        strimzi("oauth.password.grant.username=u oauth.password.grant.password=p"),
        "Basic=YTo= grant_type=password username=u password=p"
    );
}

#[test]
fn error_names_the_missing_config() {
    let error = |configs: &str| read(configs, "clientId=a").unwrap_err().to_string();
    assert!(error("").contains("sasl.oauthbearer.token.endpoint.url"));
    assert!(error(URL).contains("client.credentials.client.secret"));
    assert!(error("login.callback.handler.class=com.example.Mine").contains("cannot be loaded"));
}

#[test]
fn signs_assertions() {
    let sign = |key: &str, configs: &str| {
        let (_file, path) = file(key);
        let form = token_request(&format!("{URL} private.key.file={path} {configs}"), "");
        form.rsplit_once('=').unwrap().1.to_owned()
    };
    let pair = KeyPair::generate(KeySize::Rsa2048).unwrap();
    let (_file, template) = file(r#"{"header":{"kid":"k"},"payload":{"tenant":"t"}}"#);
    let configs = format!(
        "template.file={template} claim.aud=a claim.iss=i claim.sub=s exp.seconds=7 nbf.seconds=2 jti.include=true"
    );
    let text = sign(&BASE64_STANDARD.encode(pair.as_der().unwrap().as_ref()), &configs);
    let jwt = Jwt::parse(&text).unwrap();
    let key = UnparsedPublicKey::new(&RSA_PKCS1_2048_8192_SHA256, pair.public_key());
    key.verify(jwt.signed.as_bytes(), &jwt.signature).unwrap();
    assert_eq!((jwt.header("alg"), jwt.header("kid")), (Some("RS256"), Some("k")));
    let texts = ["aud", "iss", "sub", "tenant"].map(|name| jwt.claims[name].as_str().unwrap());
    assert_eq!(texts, ["a", "i", "s", "t"]);
    let [from, now, to] = ["nbf", "iat", "exp"].map(|name| jwt.claims[name].as_i64().unwrap());
    assert_eq!((now - from, to - now, jwt.claims.contains_key("jti")), (2, 7, true));

    let text = sign(ENCRYPTED_KEY, "assertion.algorithm=es256 passphrase=hush");
    let jwt = Jwt::parse(&text).unwrap();
    assert_eq!((jwt.header("alg"), jwt.signature.len()), (Some("ES256"), 64));
}

#[test]
fn configs_schedule_refreshes_and_retries() {
    let schedule = |configs: &str| read(configs, "oauth.access.token=a").unwrap().refresh;
    for (configs, lifetime, expected) in [
        ("", 10_000, 8500),
        ("window.factor=0.5 window.jitter=0", 10_000, 5000),
        ("buffer.seconds=3000", 10_000, 7000),
        ("min.period.seconds=9000", 10_000, 9000),
        ("", 20, 10),
    ] {
        let delay = schedule(configs).delay(Duration::from_secs(lifetime), 50);
        assert_eq!(delay.as_secs(), expected, "{configs}");
    }
    let retries = schedule("login.retry.backoff.ms=3 login.retry.backoff.max.ms=10");
    assert_eq!([0, 1, 99].map(|count| retries.backoff(count).as_millis()), [3, 6, 10]);
}

#[test]
fn a_silent_provider_times_out() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("token.endpoint.url=http://{}", listener.local_addr().unwrap());
    let configs = format!("{url} connect.timeout.ms=20 read.timeout.ms=30");
    let login = read(&configs, "clientId=a clientSecret=b").unwrap();
    let TokenOrigin::Endpoint { endpoint, .. } = &login.origin else { panic!("{login:?}") };
    assert_eq!((endpoint.connect_timeout.as_millis(), endpoint.read_timeout.as_millis()), (20, 30));
    assert!(fetch(&login).is_err());
}

#[test]
fn creates_unsigned_tokens_for_development() {
    let token = fetch(&read("", "unsecuredLoginStringClaim_sub=node").unwrap()).unwrap();
    let rules = UnsecuredRules::new(|_| None).unwrap();
    let bearer = crate::oauth::unsecured::check(&rules, &token.text, system_ms());
    assert!(bearer.is_ok_and(|bearer| bearer.name == "node"));
}

#[tokio::test]
async fn keeps_a_token_until_the_file_has_a_new_one() {
    let (_file, path) = file("old\n");
    let login =
        Arc::new(read(&format!("token.endpoint.url=file://{path}"), "extension_a=b").unwrap());
    let source = TokenSource::connect(&login).unwrap();
    let mut state = source.subscribe(&login).unwrap();
    std::fs::write(&path, "").unwrap();
    source.request_refresh();
    drop(state.wait_for(|state| state.error.is_some()).await);
    assert!(source.is_failing());
    assert_eq!(source.token(&login).await.unwrap(), "old\u{1}a=b");

    let expired = format!("e30.{}.AA", BASE64_URL_SAFE_NO_PAD.encode(r#"{"exp":1700000100}"#));
    std::fs::write(&path, &expired).unwrap();
    drop(state.wait_for(|state| state.error.is_none()).await);
    assert_eq!(source.token(&login).await.unwrap(), format!("{expired}\u{1}a=b"));
    assert!(source.is_failing(), "the token has expired");
    let lifetime = Jwt::parse(&expired).unwrap().remaining_lifetime(1_700_000_000_000);
    assert_eq!(lifetime, Some(Duration::from_secs(100)));
}

#[test]
fn the_lifetime_of_a_token_may_be_quoted() {
    for (value, seconds) in [("60", Some(60)), (r#""60""#, Some(60)), (r#""soon""#, None)] {
        let body = format!(r#"{{"access_token":"t","expires_in":{value}}}"#);
        assert_eq!(parse_response(body.as_bytes()).unwrap().1, seconds.map(Duration::from_secs));
    }
}
