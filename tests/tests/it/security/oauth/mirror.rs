//! A mirror whose source requires OAuth tokens.

use tests::mirror::{CONFIG_DIR_KEY, Mirror, Sources, topic_status};

use super::*;

#[test]
fn a_mirror_renews_its_tokens_after_an_outage_of_the_provider() {
    let secured = Secured::new("SASL_PLAINTEXT");
    let sources = Sources::default();
    let provider = Provider::start(&secured);
    let nodes = [node(&secured, &provider), Node::new().with(CONFIG_DIR_KEY, sources.dir())];
    let [source, mut destination] = nodes.each_ref().map(Node::start);
    assert!(authenticates(&source.bootstrap(), &provider.token("alice", 600)));
    let jaas = format!(
        r#"{MODULE} clientId="copier" clientSecret="hunter2" ssl.truststore.location="{}";"#,
        secured.authority().pem().display()
    );
    let properties = [
        ("security.protocol", "SASL_PLAINTEXT"),
        ("sasl.mechanism", "OAUTHBEARER"),
        ("sasl.jaas.config", jaas.as_str()),
        ("sasl.oauthbearer.token.endpoint.url", provider.url.as_str()),
    ];
    let properties = properties.map(|(key, value)| (key.to_owned(), value.to_owned()));
    sources.set("old", &source.bootstrap(), &properties);
    let produce = || {
        let mut command = Command::new(barnabas_binary());
        command.args(["produce", "orders", "-F"]).arg(format!("{}/old.properties", sources.dir()));
        let _ = tool::output_of(&mut command, "record\n").ok();
    };
    let mirror = Mirror::new("old", &destination.bootstrap());
    let wait_for_copy = |count: i64| {
        mirror.wait_for("the record is copied", |status| {
            topic_status(status, "orders")["partitions"][0]["high_watermark"] == count
        });
    };
    produce();
    provider.seconds.store(3, SeqCst);
    wait_until("the mirror is created", || mirror.try_run("create").success.then_some(()));
    wait_for_copy(1);

    provider.is_down.store(true, SeqCst);
    let status = mirror.wait_for("the token has expired", |status| {
        topic_status(status, "orders")["partitions"][0]["error"].is_string()
    });
    provider.seconds.store(600, SeqCst);
    provider.is_down.store(false, SeqCst);
    produce();
    wait_for_copy(2);
    let seen = format!("{status}{}", destination.process().output());
    assert!(!seen.contains("hunter2") && !seen.contains(&BASE64.encode(r#"{"alg""#)), "{seen}");
}
