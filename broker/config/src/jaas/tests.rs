//! Compares the JAAS parser with Kafka's. `tests/java/Jaas.java` generated the expected results.

use super::*;

/// The result of Kafka 4.4 for each input: the options sorted by name, or the error message.
const CASES: &str = include_str!("tests/cases.txt");

/// Each case has three lines: the input with `\r`, `\\` and newlines escaped, the expected result, and a blank line.
fn cases() -> impl Iterator<Item = (String, &'static str)> {
    let unescape = |text: &str| {
        text.replace(r"\\", "\0").replace(r"\n", "\n").replace(r"\r", "\r").replace('\0', "\\")
    };
    let lines: Vec<&str> = CASES.lines().collect();
    let cases: Vec<_> = lines.chunks(3).map(|case| (unescape(case[0]), case[1])).collect();
    cases.into_iter()
}

fn kafka_message(error: &JaasError) -> String {
    match error {
        JaasError::NoModule => "Login module not specified in JAAS config".to_owned(),
        JaasError::SeveralModules(count) => {
            format!("JAAS config property contains {count} login modules, should be 1 module")
        }
        JaasError::NoFlag => "Login module control flag not specified in JAAS config".to_owned(),
        JaasError::FlagNotText => {
            "Login module control flag is not available in the JAAS config".to_owned()
        }
        JaasError::UnknownFlag(flag) => {
            format!("Invalid login module control flag '{flag}' in JAAS config")
        }
        JaasError::NoValue(key) => format!("Value not specified for key '{key}' in JAAS config"),
        JaasError::NoSemicolon => "JAAS config entry not terminated by semi-colon".to_owned(),
        other => other.to_string(),
    }
}

#[test]
fn matches_kafka_parser() {
    let mut count = 0;
    for (text, expected) in cases() {
        let read = match LoginModules::parse(&text) {
            Ok(LoginModules(modules)) => {
                let LoginModule { class, options } = &modules[0];
                format!("{class} {options:?}")
            }
            Err(error) => format!("! {}", kafka_message(&error)),
        };
        assert_eq!(read, expected, "{text}");
        count += 1;
    }
    assert!(count >= 30, "{count} cases");
}

#[test]
fn parses_file_sections() {
    let text = r#"
        // For clients.
        KafkaServer {
            org.apache.kafka.common.security.plain.PlainLoginModule required
            username="admin" password="admin-secret" user_admin="admin-secret" user_alice='x;}';
            org.apache.kafka.common.security.scram.ScramLoginModule required
            username="node" password="2";
        };
        internal.KafkaServer { some.Module optional; };
    "#;
    let sections = LoginModules::parse_file(text).unwrap();
    assert_eq!(sections.keys().collect::<Vec<_>>(), ["KafkaServer", "internal.KafkaServer"]);
    let server = &sections["KafkaServer"];
    assert_eq!(server.plain_password("alice"), Some("x;}"));
    assert_eq!(server.plain_users().collect::<Vec<_>>(), ["admin", "alice"]);
    assert_eq!(server.option("username"), Some("admin"));
    assert_eq!(server.only("ScramLoginModule").option("username"), Some("node"));
    for bad in
        ["KafkaServer", "KafkaServer {", "{", "A { b required; }", "A {}; A {};", "A { b; };"]
    {
        assert!(LoginModules::parse_file(bad).is_err(), "{bad}");
    }
}

#[test]
fn passwords_are_not_shown() {
    let modules = LoginModules::parse(r#"a.B required password="secret";"#).unwrap();
    assert_eq!(format!("{modules:?}"), r#"["a.B"]"#);
    let error = LoginModules::parse("a.B required password=top secret;").unwrap_err();
    assert!(!error.to_string().contains("secret"));
}
