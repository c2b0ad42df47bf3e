//! An MIT Kerberos KDC for the realm `TEST`, with its own port and database.

use std::fs;
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;

use tempfile::TempDir;

use crate::cluster::wait_until;
use crate::ports::free_port;
use crate::process::Process;
use crate::tool::output_of;

/// A running KDC.
#[derive(Debug)]
pub struct Kdc {
    process: Process,
    directory: TempDir,
}

impl Kdc {
    /// Starts a KDC, and writes a keytab for each principal. `ticket_lifetime` has a unit, as in `1h`.
    ///
    /// # Panics
    /// If a Kerberos program fails.
    #[must_use]
    pub fn start(principals: &[&str], ticket_lifetime: &str) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path();
        let address = format!("127.0.0.1:{}", free_port());
        let config = format!(
            "[libdefaults]\ndefault_realm = TEST\ndns_canonicalize_hostname = false\n\
             qualify_shortname = \"\"\ndns_lookup_kdc = false\nudp_preference_limit = 1\n\
             [realms]\nTEST = {{\nkdc = {address}\nkdc_listen = {address}\nkdc_tcp_listen = {address}\n\
             max_life = {ticket_lifetime}\ndatabase_name = {0}/db\nkey_stash_file = {0}/stash\n}}\n",
            path.display()
        );
        fs::write(path.join("krb5.conf"), config).unwrap();
        run(path, "kdb5_util", &["create", "-s", "-P", "secret"]);
        let process = Process::start("krb5kdc", command(path, "krb5kdc").arg("-n"));
        let kdc = Self { process, directory };
        for principal in principals {
            run(kdc.directory.path(), "kadmin.local", &["addprinc", "-randkey", principal]);
            kdc.add_key(principal);
        }
        wait_until("the KDC listens", || TcpStream::connect(&address).ok());
        kdc
    }

    /// Returns the KDC's process.
    #[must_use]
    pub fn process(&self) -> &Process {
        &self.process
    }

    /// Returns the path of a file in the KDC's directory, such as `krb5.conf`.
    #[must_use]
    pub fn file(&self, name: &str) -> String {
        self.directory.path().join(name).display().to_string()
    }

    /// Returns the path of a principal's keytab.
    #[must_use]
    pub fn keytab(&self, principal: &str) -> String {
        self.file(&format!("{}.keytab", principal.replace('/', "-")))
    }

    /// Creates a new version of a principal's key, and appends it to the keytab.
    pub fn add_key(&self, principal: &str) {
        run(
            self.directory.path(),
            "kadmin.local",
            &["ktadd", "-k", &self.keytab(principal), principal],
        );
    }

    /// Fills the ticket cache `name` with a ticket-granting ticket and a ticket for `service`, and returns its path.
    #[must_use]
    pub fn ticket_cache(&self, name: &str, principal: &str, service: &str) -> String {
        let directory = self.directory.path();
        let cache = self.file(name);
        run(directory, "kinit", &["-c", &cache, "-kt", &self.keytab(principal), principal]);
        run(directory, "kvno", &["-c", &cache, service]);
        cache
    }

    /// Returns the `sasl.jaas.config` for a principal's keytab.
    #[must_use]
    pub fn jaas(&self, principal: &str) -> String {
        format!(
            "com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true storeKey=true \
             serviceName=kafka keyTab=\"{}\" principal=\"{principal}@TEST\";",
            self.keytab(principal)
        )
    }

    /// Returns the JVM option that selects this KDC.
    #[must_use]
    pub fn jvm_option(&self) -> String {
        format!("-Djava.security.krb5.conf={}", self.file("krb5.conf"))
    }
}

fn command(directory: &Path, program: &str) -> Command {
    let mut command = Command::new(program);
    let config = directory.join("krb5.conf");
    command.env("KRB5_CONFIG", &config).env("KRB5_KDC_PROFILE", &config);
    // Debian installs the server's programs outside the path of an ordinary user.
    command.env("PATH", std::env::var("PATH").unwrap_or_default() + ":/usr/sbin");
    command
}

fn run(directory: &Path, program: &str, args: &[&str]) {
    let _ = output_of(command(directory, program).args(args), "").ok();
}
