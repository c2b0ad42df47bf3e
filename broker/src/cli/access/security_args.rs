//! The TLS and SASL options of every command that connects to a cluster.

use std::fmt::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use broker_client::properties::{
    BOOTSTRAP_SERVERS, CA_FILE, CERTIFICATE_FILE, ClientConfigs, JAAS, KEY_FILE, MECHANISM,
    OAUTH_CLIENT_ID, PASSWORD, canonical, open_tls,
};
use broker_config::env::{PASSWORD_VARIABLE, USER_VARIABLE};
use clap::Args;
use node_common::sasl_mechanism::SaslMechanism;

use super::jaas_file;
use super::{ClientAccess, MechanismChoice};
use crate::cli::prompt::{self, HiddenInput};

/// The sources of client configs. Flags override `-X`, which overrides the file.
#[derive(Clone, Default, Args)]
#[command(next_help_heading = "Connection")]
pub(in crate::cli) struct SecurityArgs {
    /// Use this profile [default: BARNABAS_PROFILE or the selected profile, unless -b selects another cluster].
    #[arg(long, value_name = "NAME", conflicts_with = "command_config")]
    pub(in crate::cli) profile: Option<String>,
    /// Client config file of Kafka's tools or of librdkafka [default: BARNABAS_COMMAND_CONFIG, or the local node's
    /// credentials].
    #[arg(short = 'F', long, value_name = "FILE")]
    pub(in crate::cli) command_config: Option<PathBuf>,
    /// Authenticate as this SASL user [default: BARNABAS_USER].
    #[arg(long = "user", value_name = "NAME")]
    sasl_user: Option<String>,
    /// The SASL password, which other local users can see in the process list [default: BARNABAS_PASSWORD, or a
    /// prompt].
    #[arg(long = "password", value_name = "PASSWORD", allow_hyphen_values = true)]
    sasl_password: Option<String>,
    /// SCRAM-SHA-512, SCRAM-SHA-256, PLAIN or GSSAPI [default: the first that accepts the password; PLAIN only with TLS].
    #[arg(long, value_name = "NAME")]
    sasl_mechanism: Option<String>,
    /// Connect with TLS. The other --tls options imply it.
    #[arg(long)]
    tls: bool,
    /// Trust the certificate authorities (CAs) in this file [default: the system's CAs].
    #[arg(long, value_name = "FILE")]
    tls_ca: Option<String>,
    /// The client certificate for mutual TLS, in PEM format.
    #[arg(long, value_name = "FILE")]
    tls_cert: Option<String>,
    /// The private key of the client certificate [default: read from the certificate's file].
    #[arg(long, value_name = "FILE", requires = "tls_cert")]
    tls_key: Option<String>,
    /// Set a connection config of the Java client, librdkafka or rpk; -X help lists them. May be repeated.
    #[arg(short = 'X', value_name = "KEY=VALUE")]
    client_configs: Vec<String>,
    /// A command may connect several times, but prompts and selects the mechanism only once.
    #[arg(skip)]
    prompted_password: OnceLock<String>,
    #[arg(skip)]
    selected_mechanism: Arc<OnceLock<SaslMechanism>>,
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// Returns the value of a `-X` argument that sets the bootstrap servers.
fn as_bootstrap_servers(argument: &str) -> Option<&str> {
    let (key, value) = argument.split_once('=')?;
    (canonical(key.trim()) == BOOTSTRAP_SERVERS).then_some(value)
}

impl SecurityArgs {
    /// Returns the comma-separated addresses that `-X` sets.
    pub(in crate::cli) fn bootstrap_servers(&self) -> Option<&str> {
        self.client_configs.iter().rev().find_map(|argument| as_bootstrap_servers(argument))
    }

    /// Returns whether `--password` is on the command line, although no option or variable names a user.
    pub(in crate::cli) fn has_only_password(&self) -> bool {
        self.sasl_password.is_some()
            && self.sasl_user.is_none()
            && variable(USER_VARIABLE).is_none()
    }

    /// Returns whether any of these options is on the command line.
    pub(in crate::cli) fn is_given(&self) -> bool {
        let has_file = self.profile.is_some() || self.command_config.is_some();
        has_file || !self.client_configs.is_empty() || self.has_credential_flags()
    }

    /// Returns whether the user configured TLS or SASL, which replaces the credentials of a local node.
    pub(super) fn configures_security(&self) -> bool {
        let mut configs = self.client_configs.iter();
        configs.any(|argument| as_bootstrap_servers(argument).is_none())
            || self.has_credential_flags()
            || variable(USER_VARIABLE).is_some()
    }

    fn has_credential_flags(&self) -> bool {
        self.has_sasl_flags() || self.has_tls_flags()
    }

    fn has_sasl_flags(&self) -> bool {
        self.sasl_user.is_some() || self.sasl_password.is_some() || self.sasl_mechanism.is_some()
    }

    fn has_tls_flags(&self) -> bool {
        self.tls || self.tls_ca.is_some() || self.tls_cert.is_some()
    }

    /// Merges the file, the options and the environment variables. The variables only fill in missing values.
    pub(in crate::cli) fn configs(&self, file: Option<&Path>) -> Result<ClientConfigs, String> {
        let mut configs = file.map(ClientConfigs::read).transpose()?.unwrap_or_default();
        configs.apply_overrides(&self.client_configs)?;
        let needs_default = file.is_none()
            && configs.user().is_none()
            && !configs.uses_oauth()
            && !configs.uses_kerberos();
        let default_user = variable(USER_VARIABLE).filter(|_| needs_default);
        let user = self.sasl_user.clone().or(default_user);
        if let Some(user) = &user {
            configs.set_user(user);
        }
        let key_file = self.tls_key.clone().or_else(|| self.tls_cert.clone());
        for (key, value) in [
            (PASSWORD, &self.sasl_password),
            (MECHANISM, &self.sasl_mechanism),
            (CA_FILE, &self.tls_ca),
            (CERTIFICATE_FILE, &self.tls_cert),
            (KEY_FILE, &key_file),
        ] {
            if let Some(value) = value {
                configs.set(key, value);
            }
        }
        // The option would be ignored, so `acl delete --user alice` would delete the ACLs of all users.
        if self.sasl_user.is_some() && (configs.uses_kerberos() || configs.uses_oauth()) {
            return Err(
                "--user does not apply to Kerberos or OAuth, whose login names the user; select the subject of an \
                 ACL or a quota with --principal"
                    .to_owned(),
            );
        }
        configs.enable(user.is_some() || self.has_sasl_flags(), self.has_tls_flags())?;
        let lacks_password = configs.user().is_some() && configs.password().is_none();
        if let Some(password) = variable(PASSWORD_VARIABLE).filter(|_| lacks_password) {
            configs.set(PASSWORD, &password);
        }
        Ok(configs)
    }

    /// Loads the certificates and credentials that `configs` describe, and prompts for a missing password.
    pub(in crate::cli) fn access(&self, configs: &ClientConfigs) -> Result<ClientAccess, String> {
        let protocol = configs.protocol()?;
        let mut access = ClientAccess::default();
        let mut is_server_verified = false;
        if protocol.has_tls() {
            let config = configs.tls_config()?;
            let verifies_certificate = configs.verifies_certificate()?;
            is_server_verified = verifies_certificate && config.verifies_hostname;
            access.tls = Some(open_tls(&config, verifies_certificate)?);
        }
        if !protocol.has_sasl() {
            return Ok(access);
        }
        if configs.get(MECHANISM).is_none() && !configs.uses_kerberos() {
            let selected = self.selected_mechanism.clone();
            access.choice = Some(MechanismChoice { allows_plain: is_server_verified, selected });
        }
        let mut configs = configs.clone();
        // With flags or a profile, nobody has chosen the file's password for this server.
        let has_no_login = configs.user().is_none()
            && configs.password().is_none()
            && [JAAS, OAUTH_CLIENT_ID].iter().all(|key| configs.get(key).is_none());
        if self.command_config.is_some() && has_no_login && !configs.uses_kerberos() {
            let mechanism = configs.get(MECHANISM).unwrap_or(SaslMechanism::ScramSha512.name());
            if let Some(config) = jaas_file::client_config(mechanism)? {
                configs.set(JAAS, &config);
            }
        }
        let login = configs.identity(&|user| self.prompt_once(user))?.ok_or(
            "SASL requires a user; pass --user NAME, or set sasl.username or sasl.jaas.config",
        )?;
        access.set_login(login)?;
        Ok(access)
    }

    fn prompt_once(&self, user: &str) -> Result<String, String> {
        if let Some(password) = self.prompted_password.get() {
            return Ok(password.clone());
        }
        let advice = format!("set {PASSWORD_VARIABLE} or pass --password");
        if !prompt::is_available() {
            return Err(format!(
                "user {user} needs a password, but there is no terminal to prompt on; {advice}"
            ));
        }
        let entered =
            HiddenInput::open().and_then(|mut input| input.read(&format!("Password for {user}")));
        let password = entered
            .map_err(|error| format!("cannot prompt for the password: {error}; {advice}"))?;
        Ok(self.prompted_password.get_or_init(|| password).clone())
    }

    /// Repeats the flags for a suggested command, each after a space. The password and `-X` may be secret and are
    /// omitted.
    pub(super) fn public_flags(&self) -> String {
        let mut flags = if self.tls { " --tls".to_owned() } else { String::new() };
        for (flag, value) in [
            ("user", &self.sasl_user),
            ("sasl-mechanism", &self.sasl_mechanism),
            ("tls-ca", &self.tls_ca),
            ("tls-cert", &self.tls_cert),
            ("tls-key", &self.tls_key),
        ] {
            if let Some(value) = value {
                // Writing to a string cannot fail.
                let _ = write!(flags, " --{flag} {value}");
            }
        }
        flags
    }
}

impl fmt::Debug for SecurityArgs {
    /// Omits the password and `-X`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SecurityArgs").field("flags", &self.public_flags()).finish_non_exhaustive()
    }
}
