//! A client's security settings, in the format of each client library.

use std::path::PathBuf;

use crate::tool::{self, ToolOutput};

/// The settings that a client needs to connect to a secured listener.
#[derive(Clone, Debug, Default)]
pub struct Access {
    /// `PLAINTEXT`, `SSL`, `SASL_PLAINTEXT` or `SASL_SSL`.
    pub protocol: String,
    /// The trusted CA certificate, if TLS is used.
    pub authority: Option<PathBuf>,
    /// The client's key and certificate, for mutual TLS.
    pub certificate: Option<PathBuf>,
    /// The SASL credentials, if SASL is used.
    pub login: Option<Login>,
    /// Where `client.properties` is written.
    pub(super) directory: PathBuf,
}

/// SASL credentials.
#[derive(Clone, Debug)]
pub struct Login {
    pub mechanism: String,
    pub user: String,
    pub password: String,
    /// The user is a delegation token ID, and the password is its HMAC.
    pub is_token: bool,
}

impl Access {
    /// Sets the SASL mechanism.
    ///
    /// # Panics
    /// If SASL is not used.
    #[must_use]
    pub fn with_mechanism(mut self, mechanism: &str) -> Self {
        mechanism.clone_into(&mut self.login.as_mut().expect("a SASL listener").mechanism);
        self
    }

    /// Sets the password.
    ///
    /// # Panics
    /// If SASL is not used.
    #[must_use]
    pub fn with_password(mut self, password: &str) -> Self {
        password.clone_into(&mut self.login.as_mut().expect("a SASL listener").password);
        self
    }

    /// Authenticates with a delegation token instead.
    #[must_use]
    pub fn with_token(mut self, id: &str, hmac: &str) -> Self {
        self.login = Some(Login {
            mechanism: "SCRAM-SHA-512".to_owned(),
            user: id.to_owned(),
            password: hmac.to_owned(),
            is_token: true,
        });
        self
    }

    /// Returns the configs for Java clients.
    #[must_use]
    pub fn java(&self) -> Vec<(String, String)> {
        let mut settings = vec![("security.protocol", self.protocol.clone())];
        if let Some(authority) = &self.authority {
            settings.push(("ssl.truststore.type", "PEM".to_owned()));
            settings.push(("ssl.truststore.location", authority.display().to_string()));
        }
        if let Some(certificate) = &self.certificate {
            settings.push(("ssl.keystore.type", "PEM".to_owned()));
            settings.push(("ssl.keystore.location", certificate.display().to_string()));
        }
        if let Some(login) = &self.login {
            settings.push(("sasl.mechanism", login.mechanism.clone()));
            settings.push(("sasl.jaas.config", login.jaas("")));
        }
        settings.into_iter().map(|(key, value)| (key.to_owned(), value)).collect()
    }

    /// Writes a properties file for the `--command-config` of Kafka's tools, and returns its path.
    ///
    /// # Panics
    /// If the test's directory no longer exists.
    #[must_use]
    pub fn file(&self) -> PathBuf {
        let lines: Vec<String> =
            self.java().into_iter().map(|(key, value)| format!("{key}={value}\n")).collect();
        let named = self.login.as_ref().map(|login| format!("{}-{}", login.user, login.mechanism));
        let by_certificate = self.certificate.as_ref().and_then(|file| file.file_stem());
        let by_certificate = by_certificate.map(|name| name.to_string_lossy().into_owned());
        let name = named.or(by_certificate).unwrap_or_else(|| "client".to_owned());
        let file = self.directory.join(format!("{name}.properties"));
        std::fs::write(&file, lines.concat()).expect("the directory is writable");
        file
    }

    /// Runs one of Kafka's tools as this client.
    #[must_use]
    pub fn run(&self, tool: &str, bootstrap: &str, args: &str) -> ToolOutput {
        self.run_with_input(tool, bootstrap, args, "")
    }

    /// Runs one of Kafka's tools as this client, with text on its standard input.
    #[must_use]
    pub fn run_with_input(
        &self,
        tool: &str,
        bootstrap: &str,
        args: &str,
        input: &str,
    ) -> ToolOutput {
        let file = self.file();
        let args =
            format!("--bootstrap-server {bootstrap} --command-config {} {args}", file.display());
        tool::run_with_input(tool, &args, input)
    }

    /// Returns the configs for librdkafka.
    #[must_use]
    pub fn librdkafka(&self) -> Vec<(String, String)> {
        let mut settings = vec![("security.protocol", self.protocol.clone())];
        if let Some(authority) = &self.authority {
            settings.push(("ssl.ca.location", authority.display().to_string()));
        }
        if let Some(certificate) = &self.certificate {
            settings.push(("ssl.certificate.location", certificate.display().to_string()));
            settings.push(("ssl.key.location", certificate.display().to_string()));
        }
        if let Some(login) = &self.login {
            settings.push(("sasl.mechanism", login.mechanism.clone()));
            settings.push(("sasl.username", login.user.clone()));
            settings.push(("sasl.password", login.password.clone()));
        }
        settings.into_iter().map(|(key, value)| (key.to_owned(), value)).collect()
    }

    /// Returns the librdkafka configs as arguments for [`kcat`](crate::tool::kcat).
    #[must_use]
    pub fn kcat(&self) -> String {
        let args = self.librdkafka().into_iter().map(|(key, value)| format!("-X {key}={value} "));
        args.collect()
    }
}

impl Login {
    /// Returns the `sasl.jaas.config` for Java clients and brokers, with these extra options.
    #[must_use]
    pub fn jaas(&self, options: &str) -> String {
        let module = match self.mechanism.as_str() {
            "PLAIN" => "plain.PlainLoginModule",
            _ => "scram.ScramLoginModule",
        };
        let token = if self.is_token { " tokenauth=\"true\"" } else { "" };
        format!(
            "org.apache.kafka.common.security.{module} required username=\"{}\" password=\"{}\"{token}{options};",
            self.user, self.password
        )
    }
}
