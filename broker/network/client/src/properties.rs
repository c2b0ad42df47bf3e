//! Client configs in the spellings of the Java client, librdkafka (kcat) and rpk.
//!
//! Synonyms are stored under one key, so that an override replaces the value in a file however either is spelled.

mod credentials;
mod kerberos;

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;

use broker_config::hint::nearest;
use broker_config::jvm::SystemProperties;
use broker_config::kerberos::SERVICE_NAME;
use broker_config::{LoginModules, SecurityProtocol, properties};
use node_common::bounded_file;
use node_common::text_file::Text;

pub use self::credentials::{java_identity, java_tls_config, open_tls, token_source};

pub const BOOTSTRAP_SERVERS: &str = "bootstrap.servers";
const USERNAME: &str = "sasl.username";
pub const PASSWORD: &str = "sasl.password";
pub const MECHANISM: &str = "sasl.mechanism";
pub const OAUTH_CLIENT_ID: &str = "sasl.oauthbearer.client.credentials.client.id";
pub const JAAS: &str = "sasl.jaas.config";
pub const CA_FILE: &str = "ssl.truststore.location";
pub const CERTIFICATE_FILE: &str = "ssl.certificate.location";
pub const KEY_FILE: &str = "ssl.key.location";
const KERBEROS_KEYTAB: &str = "sasl.kerberos.keytab";
const KERBEROS_PRINCIPAL: &str = "sasl.kerberos.principal";
const PROTOCOL: &str = "security.protocol";
const CA_PEM: &str = "ssl.truststore.certificates";
const CERTIFICATE_PEM: &str = "ssl.keystore.certificate.chain";
const KEY_PEM: &str = "ssl.keystore.key";
const KEYSTORE_FILE: &str = "ssl.keystore.location";
const VERIFIES_CERTIFICATE: &str = "enable.ssl.certificate.verification";
const HOSTNAME_CHECK: &str = "ssl.endpoint.identification.algorithm";

/// rpk's switches, which are converted to `PROTOCOL` and `VERIFIES_CERTIFICATE`.
const TLS_ENABLED: &str = "tls.enabled";
const SKIP_VERIFY: &str = "tls.insecure_skip_verify";

/// The supported keys whose values may be displayed.
const PUBLIC_KEYS: [&str; 22] = [
    BOOTSTRAP_SERVERS,
    PROTOCOL,
    MECHANISM,
    USERNAME,
    KERBEROS_KEYTAB,
    KERBEROS_PRINCIPAL,
    SERVICE_NAME,
    CA_FILE,
    CERTIFICATE_FILE,
    KEY_FILE,
    VERIFIES_CERTIFICATE,
    HOSTNAME_CHECK,
    TLS_ENABLED,
    SKIP_VERIFY,
    KEYSTORE_FILE,
    "ssl.keystore.type",
    "ssl.truststore.type",
    "ssl.enabled.protocols",
    "ssl.cipher.suites",
    "sasl.oauthbearer.token.endpoint.url",
    OAUTH_CLIENT_ID,
    "sasl.oauthbearer.scope",
];

/// The other supported keys, whose values are secrets or PEM text.
const MASKED_KEYS: [&str; 9] = [
    PASSWORD,
    JAAS,
    CA_PEM,
    CERTIFICATE_PEM,
    KEY_PEM,
    "ssl.key.password",
    "ssl.keystore.password",
    "ssl.truststore.password",
    "sasl.oauthbearer.client.credentials.client.secret",
];

/// The keys of rpk and librdkafka, each with the key under which it is stored.
const SYNONYMS: [(&str, &str); 14] = [
    ("brokers", BOOTSTRAP_SERVERS),
    ("metadata.broker.list", BOOTSTRAP_SERVERS),
    ("user", USERNAME),
    ("pass", PASSWORD),
    ("sasl.mechanisms", MECHANISM),
    ("tls.ca", CA_FILE),
    ("ssl.ca.location", CA_FILE),
    ("tls.cert", CERTIFICATE_FILE),
    ("tls.key", KEY_FILE),
    ("ssl.ca.pem", CA_PEM),
    ("ssl.certificate.pem", CERTIFICATE_PEM),
    ("ssl.key.pem", KEY_PEM),
    ("sasl.oauthbearer.client.id", OAUTH_CLIENT_ID),
    ("sasl.oauthbearer.client.secret", "sasl.oauthbearer.client.credentials.client.secret"),
];

/// Pairs of keys that supply the same certificate or private key from different sources.
const ALTERNATIVES: [(&str, &str); 7] = [
    (CA_FILE, CA_PEM),
    (CERTIFICATE_FILE, CERTIFICATE_PEM),
    (KEY_FILE, KEY_PEM),
    (KEYSTORE_FILE, CERTIFICATE_FILE),
    (KEYSTORE_FILE, CERTIFICATE_PEM),
    (KEYSTORE_FILE, KEY_FILE),
    (KEYSTORE_FILE, KEY_PEM),
];

/// librdkafka's files have no escapes, so a backslash in these values is an ordinary character.
const LITERAL_KEYS: [&str; 2] = [USERNAME, PASSWORD];

/// Returns the key under which `key` is stored.
pub fn canonical(key: &str) -> &str {
    SYNONYMS.iter().find(|(synonym, _)| *synonym == key).map_or(key, |(_, stored)| stored)
}

/// The client configs of one command, profile or mirror. Errors are messages for the user, without secrets.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct ClientConfigs(BTreeMap<String, String>);

impl fmt::Debug for ClientConfigs {
    /// Omits the values, which may be secrets.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientConfigs").finish_non_exhaustive()
    }
}

impl ClientConfigs {
    /// Reads a Java or librdkafka config file. Keys that do not concern the connection are kept but have no effect.
    pub fn read(file: &Path) -> Result<Self, String> {
        let path = file.display();
        let text = bounded_file::read_argument(file)
            .map_err(|error| format!("cannot read {path}: {error}"))?;
        Self::parse(&text).map_err(|reason| format!("{path}, {reason}"))
    }

    /// Parses the contents of a file like [`Self::read`].
    pub fn parse(file: &Text) -> Result<Self, String> {
        let mut configs = Self::parse_entries(&file.to_utf8_lossy())?;
        // Only Java has this key, and the same line must send the same password as in Kafka's tools.
        configs.0.extend(Self::parse_entries(&file.to_latin1())?.0.remove_entry(JAAS));
        let is_misread = |key: &&str| {
            configs.get(key).is_some_and(|value| value.contains(char::REPLACEMENT_CHARACTER))
        };
        if let Some(key) = PUBLIC_KEYS.into_iter().chain(MASKED_KEYS).find(is_misread) {
            return Err(format!("the value of {key} is not UTF-8 text; save the file as UTF-8"));
        }
        configs.convert_switches()?;
        Ok(configs)
    }

    fn parse_entries(text: &str) -> Result<Self, String> {
        let escape_literal = |line: &str| match line.split_once('=') {
            Some((key, value)) if LITERAL_KEYS.contains(&key) => {
                format!("{key}={}\n", escape(value))
            }
            _ => format!("{line}\n"),
        };
        let text: String = text.lines().map(escape_literal).collect();
        let entries = properties::parse(&text).map_err(|error| error.to_string())?;
        let entries = entries.into_iter().map(|entry| (canonical(&entry.key).into(), entry.value));
        Ok(Self(entries.collect()))
    }

    /// Formats the configs as a file that [`Self::read`] accepts.
    ///
    /// # Errors
    /// The user name or password contains a line break.
    pub fn to_file(&self) -> Result<String, String> {
        let line = |(key, value): (&String, &String)| match LITERAL_KEYS.contains(&key.as_str()) {
            true if value.contains(['\n', '\r']) => Err(format!("{key} contains a line break")),
            true => Ok(format!("{key}={value}\n")),
            false if key == JAAS => Ok(format!("{key}={}\n", escape_non_ascii(&escape(value)))),
            false => Ok(format!("{key}={}\n", escape(value))),
        };
        self.0.iter().map(line).collect()
    }

    /// Returns the configs for display. Unknown keys are masked too, because they may hold another program's secrets.
    pub fn masked(&self) -> BTreeMap<String, String> {
        let mask = |(key, value): (&String, &String)| {
            let is_public = PUBLIC_KEYS.contains(&key.as_str());
            (key.clone(), if is_public { value.clone() } else { "[hidden]".to_owned() })
        };
        self.0.iter().map(mask).collect()
    }

    /// Returns a value without surrounding whitespace.
    pub fn get(&self, key: &str) -> Option<&str> {
        self.0.get(key).map(|value| value.trim())
    }

    /// Sets a value and removes its `ALTERNATIVES`, which could otherwise take precedence.
    pub fn set(&mut self, key: &str, value: &str) {
        let is_alternative = |other: &str| {
            ALTERNATIVES.iter().any(|pair| *pair == (key, other) || *pair == (other, key))
        };
        self.0.retain(|other, _| !is_alternative(other));
        self.0.insert(key.to_owned(), value.to_owned());
    }

    /// Applies `-X KEY=VALUE` arguments. A user or an `ssl.*` key enables SASL or TLS, unless the same arguments select
    /// the protocol.
    ///
    /// # Errors
    /// An argument is malformed or has an unsupported key. The message never contains a value.
    pub fn apply_overrides(&mut self, arguments: &[String]) -> Result<(), String> {
        let mut overrides = Self::default();
        for argument in arguments {
            let (key, value) = argument.split_once('=').ok_or_else(|| {
                let keys = [&PUBLIC_KEYS[..], &MASKED_KEYS[..]].concat().join(", ");
                format!("-X expects KEY=VALUE; the keys are {keys}")
            })?;
            overrides.set(supported(key.trim())?, value);
        }
        if overrides.get(JAAS).is_some() {
            self.0.retain(|key, _| !LITERAL_KEYS.contains(&key.as_str()));
        }
        if let Some(user) = overrides.get(USERNAME) {
            self.set_user(user);
        }
        for (key, value) in &overrides.0 {
            self.set(key, value);
        }
        if overrides.get(PROTOCOL).is_none() {
            let is_tls_key = |key: &String| key.starts_with("ssl.") || key == SKIP_VERIFY;
            let has_tls = overrides.0.keys().any(is_tls_key);
            self.enable(overrides.0.keys().any(|key| key.starts_with("sasl.")), has_tls)?;
        }
        self.convert_switches()
    }

    fn convert_switches(&mut self) -> Result<(), String> {
        if let Some(is_enabled) = self.flag(TLS_ENABLED)? {
            self.set_protocol(self.protocol()?.has_sasl(), is_enabled);
        }
        if let Some(skips) = self.flag(SKIP_VERIFY)? {
            self.set(VERIFIES_CERTIFICATE, &(!skips).to_string());
        }
        self.0.retain(|key, _| key != TLS_ENABLED && key != SKIP_VERIFY);
        Ok(())
    }

    fn flag(&self, key: &str) -> Result<Option<bool>, String> {
        let parse = |value: &str| {
            let parsed = value.to_lowercase().parse();
            parsed.map_err(|_| format!("{key}={value} is invalid; expected true or false"))
        };
        self.get(key).map(parse).transpose()
    }

    /// Returns `security.protocol`, which defaults to PLAINTEXT.
    pub fn protocol(&self) -> Result<SecurityProtocol, String> {
        let name = self.get(PROTOCOL).unwrap_or("PLAINTEXT").to_uppercase();
        SecurityProtocol::from_name(&name).ok_or_else(|| {
            format!(
                "{PROTOCOL}={name} is not a valid protocol; expected PLAINTEXT, SSL, \
                 SASL_PLAINTEXT or SASL_SSL"
            )
        })
    }

    /// Turns on SASL, TLS or both. It never turns one off.
    pub fn enable(&mut self, sasl: bool, tls: bool) -> Result<(), String> {
        let current = self.protocol()?;
        self.set_protocol(sasl || current.has_sasl(), tls || current.has_tls());
        Ok(())
    }

    fn set_protocol(&mut self, has_sasl: bool, has_tls: bool) {
        let name = match (has_sasl, has_tls) {
            (false, false) => "PLAINTEXT",
            (false, true) => "SSL",
            (true, false) => "SASL_PLAINTEXT",
            (true, true) => "SASL_SSL",
        };
        self.set(PROTOCOL, name);
    }

    /// Selects a user, and drops the credentials of any other user.
    pub fn set_user(&mut self, user: &str) {
        if self.user().as_deref() != Some(user) {
            self.0.retain(|key, _| key != PASSWORD && key != JAAS);
        }
        if self.uses_oauth() {
            self.0.remove(MECHANISM);
        }
        self.set(USERNAME, user);
    }

    /// Returns whether OAUTHBEARER is selected.
    pub fn uses_oauth(&self) -> bool {
        self.get(MECHANISM).is_some_and(|name| name.eq_ignore_ascii_case("OAUTHBEARER"))
    }

    /// Returns whether GSSAPI is selected. Config files often omit it, because it is the default of other clients.
    pub fn uses_kerberos(&self) -> bool {
        if let Some(name) = self.get(MECHANISM) {
            return name.eq_ignore_ascii_case("GSSAPI");
        }
        let has_keys = self.0.keys().any(|key| key.starts_with("sasl.kerberos."));
        self.user().is_none() && (has_keys || self.jaas_option("serviceName").is_some())
    }

    /// Returns the user in `sasl.username` or `sasl.jaas.config`.
    pub fn user(&self) -> Option<String> {
        self.get(USERNAME).map(str::to_owned).or_else(|| self.jaas_option("username"))
    }

    /// Returns the password in `sasl.password` or `sasl.jaas.config`.
    pub fn password(&self) -> Option<String> {
        self.0.get(PASSWORD).cloned().or_else(|| self.jaas_option("password"))
    }

    /// Returns an option of `sasl.jaas.config`, or `None` if that config is missing or malformed.
    fn jaas_option(&self, name: &str) -> Option<String> {
        LoginModules::parse(self.get(JAAS)?).ok()?.option(name).map(str::to_owned)
    }

    /// Returns whether the broker's certificate is verified, which is the default.
    pub fn verifies_certificate(&self) -> Result<bool, String> {
        Ok(self.flag(VERIFIES_CERTIFICATE)?.unwrap_or(true))
    }

    /// Replaces the references to the providers that `config.providers` lists, such as `${env:NAME}`.
    pub fn resolve_references(self) -> Result<Self, String> {
        broker_config::resolve_client_references(self.0).map(Self)
    }

    /// Returns the paths of the configured keys and certificates.
    pub fn tls_files(&self) -> impl Iterator<Item = &str> {
        [CA_FILE, CERTIFICATE_FILE, KEY_FILE, KEYSTORE_FILE]
            .into_iter()
            .filter_map(|key| self.get(key))
    }

    /// Makes file paths absolute, so that a profile works in any directory.
    pub fn resolve_paths(&mut self) -> Result<(), String> {
        for (key, value) in &mut self.0 {
            let is_tls_file =
                key.starts_with("ssl.") && key.ends_with(".location") && value != "probe";
            if is_tls_file || key == KERBEROS_KEYTAB {
                let path = std::path::absolute(value.trim());
                *value = path.map_err(|error| format!("{key}: {error}"))?.display().to_string();
            }
        }
        Ok(())
    }

    /// Returns the `ssl.*` configs as the Java client spells them.
    ///
    /// # Errors
    /// A certificate or key file cannot be read, or certificate revocation is configured.
    fn java_tls_configs(&self) -> Result<Vec<(String, String)>, String> {
        let convert = |(key, value): (&String, &String)| {
            let read = |pem_key: &str| match bounded_file::read_to_string(value.trim()) {
                Ok(pem) => Ok((pem_key.to_owned(), pem)),
                Err(error) => Err(format!("cannot read {value}: {error}")),
            };
            match (key.as_str(), value.trim()) {
                (CERTIFICATE_FILE, _) => Some(read(CERTIFICATE_PEM)),
                (KEY_FILE, _) => Some(read(KEY_PEM)),
                // In librdkafka, `probe` selects the system's CAs.
                (CA_FILE, "probe") => None,
                (HOSTNAME_CHECK, "none") => Some(Ok((key.clone(), String::new()))),
                ("ssl.crl.location", _) => Some(Err(format!("{key} is not supported; remove it"))),
                _ => key.starts_with("ssl.").then(|| Ok((key.clone(), value.clone()))),
            }
        };
        self.0.iter().filter_map(convert).collect()
    }
}

/// Returns the canonical form of a key that `-X` supports.
fn supported(key: &str) -> Result<&'static str, String> {
    let keys = || PUBLIC_KEYS.into_iter().chain(MASKED_KEYS);
    keys().find(|known| *known == canonical(key)).ok_or_else(|| {
        let hint = match nearest(key, keys().chain(SYNONYMS.map(|(synonym, _)| synonym))) {
            Some(similar) => format!("did you mean {similar}?"),
            None => "-X help lists the keys, and --help lists the command's own options".to_owned(),
        };
        format!("-X {key} is not a connection config; {hint}")
    })
}

/// Escapes a value for a Java properties file.
fn escape(value: &str) -> String {
    let escaped = value.replace('\\', "\\\\").replace('\n', "\\n").replace('\r', "\\r");
    if value.starts_with([' ', '\t']) { format!("\\{escaped}") } else { escaped }
}

/// Returns text that is read back unchanged as ISO-8859-1.
fn escape_non_ascii(text: &str) -> String {
    let escape = |unit: u16| match u8::try_from(unit) {
        Ok(byte) if byte.is_ascii() => char::from(byte).to_string(),
        _ => format!("\\u{unit:04x}"),
    };
    text.encode_utf16().map(escape).collect()
}

/// Returns the path and the `KafkaClient` section of the JAAS file that the JVM options name, if there is one.
///
/// # Errors
/// The file cannot be read or is malformed.
pub fn jaas_client_section() -> Result<Option<(String, LoginModules)>, String> {
    let properties = SystemProperties::of_process();
    let Some(path) = properties.path("java.security.auth.login.config") else { return Ok(None) };
    let text = bounded_file::read_to_string(path)
        .map_err(|error| format!("cannot read the JAAS file {path}: {error}"))?;
    let mut sections =
        LoginModules::parse_file(&text).map_err(|error| format!("{path}: {error}"))?;
    Ok(sections.remove("KafkaClient").map(|section| (path.to_owned(), section)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn overridden(file: &str, arguments: &str) -> Result<ClientConfigs, String> {
        let mut configs = ClientConfigs::parse(&Text::read(file.as_bytes()).unwrap())?;
        let arguments: Vec<String> = arguments.split_whitespace().map(str::to_owned).collect();
        configs.apply_overrides(&arguments).map(|()| configs)
    }

    #[test]
    fn overrides_select_the_protocol() {
        for (file, arguments, expected) in [
            ("", "brokers=a:1", "PLAINTEXT"),
            ("", "user=a pass=b", "SASL_PLAINTEXT"),
            ("", "user=a tls.ca=ca.pem", "SASL_SSL"),
            ("security.protocol=ssl", "user=a", "SASL_SSL"),
            ("security.protocol=SASL_SSL", "tls.enabled=false", "SASL_PLAINTEXT"),
            ("ssl.ca.location=ca.pem", "", "PLAINTEXT"),
            ("", "security.protocol=SASL_PLAINTEXT ssl.ca.location=ca.pem", "SASL_PLAINTEXT"),
        ] {
            let configs = overridden(file, arguments).unwrap();
            assert_eq!(configs.get(PROTOCOL), Some(expected), "{file} {arguments}");
        }
    }

    #[test]
    fn another_user_does_not_inherit_the_password() {
        let jaas = "sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule \
                    required username=\"a\" password=\"secret\";";
        for file in [jaas, "sasl.username=a\nsasl.password=secret"] {
            let password = |arguments| overridden(file, arguments).unwrap().password();
            assert_eq!(password("user=a").as_deref(), Some("secret"));
            assert_eq!(password("user=b"), None);
            assert_eq!(password("pass=new user=b").as_deref(), Some("new"));
        }
    }

    #[test]
    fn another_certificate_replaces_the_one_in_the_file() {
        let file = "ssl.certificate.pem=old\nssl.key.pem=old\nssl.ca.pem=old";
        for arguments in ["tls.cert=a tls.key=b tls.ca=c", "ssl.keystore.location=a tls.ca=c"] {
            let configs = overridden(file, arguments).unwrap().0;
            assert!(configs.values().all(|value| value != "old"), "{configs:?}");
        }
    }

    #[test]
    fn files_preserve_backslashes_and_spaces() {
        let mut configs = ClientConfigs::default();
        configs.set(PASSWORD, r" a\u=b\");
        configs.set(USERNAME, "alice");
        configs.set(KEY_PEM, "one\\\ntwo");
        let file = configs.to_file().unwrap();
        assert!(file.contains("sasl.password= a\\u=b\\\n"), "{file}");
        assert_eq!(
            ClientConfigs::parse(&Text::read(file.as_bytes()).unwrap()).unwrap().0,
            configs.0
        );
    }

    #[test]
    fn errors_do_not_contain_values() {
        let error = |arguments| overridden("", arguments).err().unwrap();
        assert_eq!(
            error("sasl.pasword=hunter2"),
            "-X sasl.pasword is not a connection config; did you mean sasl.password?"
        );
        assert!(!error("hunter2").contains("hunter2"));
    }
}
