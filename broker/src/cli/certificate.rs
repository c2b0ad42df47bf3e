//! `barnabas certificate`: creates a key and certificate for a node or client, for users without their own CA. It
//! checks the host names, because missing names are the most common TLS mistake.

use std::fs;
use std::io::Write as _;
use std::net::IpAddr;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use clap::Args;
use node_common::bounded_file;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, date_time_ymd,
};

/// The CA files are stored next to the certificates that they sign.
const CA_FILE: &str = "ca.pem";
const CA_KEY_FILE: &str = "ca.key";

const CA_VALIDITY_DAYS: u32 = 3650;

/// Certificates are backdated by this much, because other machines' clocks may be behind.
const CLOCK_SKEW: Duration = Duration::from_secs(3600);

const DAY: Duration = Duration::from_secs(24 * 3600);

#[derive(Debug, Args)]
pub(super) struct CertificateArgs {
    /// Output PEM file with the key and certificate, for ssl.keystore.location. The file name sets the subject:
    /// alice.pem is User:CN=alice. An existing file is replaced, and running nodes reload it.
    file: PathBuf,
    /// Host names and IP addresses at which clients and other nodes reach the node. Omit them for a client.
    hosts: Vec<String>,
    /// Validity period in days.
    #[arg(long, default_value_t = 365, value_parser = clap::value_parser!(u32).range(1..=36500))]
    days: u32,
}

impl CertificateArgs {
    /// Writes the files and returns a summary for the user.
    ///
    /// # Errors
    /// An argument is invalid, or a file cannot be read or written.
    pub(super) fn run(&self) -> Result<String, String> {
        let name = self.file.file_stem().and_then(|name| name.to_str()).unwrap_or_default();
        if name.is_empty() || name == "ca" {
            return Err(format!(
                "{}: name the file after the node or user, such as alice.pem",
                self.file.display()
            ));
        }
        let directory = self.file.parent().unwrap_or(Path::new(""));
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let (ca, issuer) = load_or_create_ca(directory, now)?;
        let mut params = certificate_params(name, &self.hosts, now, self.days)?;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        // A node also acts as a TLS client of other nodes.
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ClientAuth, ExtendedKeyUsagePurpose::ServerAuth];
        params.use_authority_key_identifier_extension = true;
        let key = KeyPair::generate().map_err(|error| error.to_string())?;
        let certificate = params.signed_by(&key, &issuer).map_err(|error| error.to_string())?;
        write_secret(&self.file, &(key.serialize_pem() + &certificate.pem()))?;
        let hosts = match &*self.hosts {
            [] => "a client".to_owned(),
            hosts => hosts.join(", "),
        };
        Ok(format!(
            "{}: CN={name}, for {hosts}, valid until {}, signed by {}\n",
            self.file.display(),
            params.not_after.date(),
            ca.display()
        ))
    }
}

/// Loads the CA in `directory`, creating it if necessary. Also returns the path of its certificate.
fn load_or_create_ca(
    directory: &Path,
    now: Duration,
) -> Result<(PathBuf, Issuer<'static, KeyPair>), String> {
    let file = directory.join(CA_FILE);
    let key_file = directory.join(CA_KEY_FILE);
    let invalid = |file: &Path, error: rcgen::Error| {
        format!(
            "{} is not a valid PEM file of a CA ({error}); restore it, or use another directory to create a new CA",
            file.display()
        )
    };
    if file.exists() || key_file.exists() {
        let key = KeyPair::from_pem(&read(&key_file)?).map_err(|e| invalid(&key_file, e))?;
        let issuer = Issuer::from_ca_cert_pem(&read(&file)?, key).map_err(|e| invalid(&file, e))?;
        return Ok((file, issuer));
    }
    let mut params = certificate_params(&ca_name(now), &[], now, CA_VALIDITY_DAYS)?;
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    let key = KeyPair::generate().map_err(|error| error.to_string())?;
    let certificate = params.self_signed(&key).map_err(|error| error.to_string())?;
    write_secret(&key_file, &key.serialize_pem())?;
    fs::write(&file, certificate.pem())
        .map_err(|error| format!("cannot write {}: {error}", file.display()))?;
    Ok((file, Issuer::new(params, key)))
}

/// Returns a unique CA name. A client that trusts two CAs with the same name tries only the first and then reports a
/// bad signature.
fn ca_name(now: Duration) -> String {
    /// Keeps the name within the X.509 length limit.
    const HOST_CHARS_MAX: usize = 24;
    let system = rustix::system::uname();
    let host: String = system.nodename().to_string_lossy().chars().take(HOST_CHARS_MAX).collect();
    let created = date_time_ymd(1970, 1, 1) + now;
    let (hour, minute, second) = created.time().as_hms();
    format!("Barnabas authority {host} {} {hour:02}:{minute:02}:{second:02}", created.date())
}

fn certificate_params(
    name: &str,
    hosts: &[String],
    now: Duration,
    days: u32,
) -> Result<CertificateParams, String> {
    let has_scheme_or_port = |host: &&String| {
        host.contains('/') || (host.contains(':') && host.parse::<IpAddr>().is_err())
    };
    if let Some(host) = hosts.iter().find(has_scheme_or_port) {
        return Err(format!(
            "{host}: expected a host name or IP address alone, without a scheme or port"
        ));
    }
    let mut params = CertificateParams::new(hosts)
        .map_err(|_| format!("invalid host name among: {}", hosts.join(", ")))?;
    params.distinguished_name.push(DnType::CommonName, name);
    let epoch = date_time_ymd(1970, 1, 1);
    params.not_before = epoch + now.saturating_sub(CLOCK_SKEW);
    params.not_after = epoch + now + DAY * days;
    Ok(params)
}

fn read(file: &Path) -> Result<String, String> {
    bounded_file::read_utf8_argument(file, bounded_file::BYTES_MAX)
        .map_err(|error| format!("cannot read {}: {error}", file.display()))
}

/// Writes a file readable only by its owner. The write is atomic because a running node may reload it at any time.
fn write_secret(file: &Path, text: &str) -> Result<(), String> {
    let new = file.with_extension("new");
    let write = || {
        let _ = fs::remove_file(&new);
        let mut opened = fs::File::options().write(true).create_new(true).mode(0o600).open(&new)?;
        opened.write_all(text.as_bytes())?;
        fs::rename(&new, file)
    };
    write().map_err(|error| format!("cannot write {}: {error}", file.display()))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn ca_names_are_unique() {
        let names = [0, 1].map(|seconds| ca_name(Duration::from_secs(1_800_000_000 + seconds)));
        assert!(
            names[0].starts_with("Barnabas authority ")
                && names[0].ends_with(" 2027-01-15 08:00:00")
        );
        assert_ne!(names[0], names[1]);
        assert!(names[0].len() <= 64, "{}", names[0]);
    }

    #[test]
    fn one_ca_signs_all_certificates() {
        let directory = tempfile::tempdir().unwrap();
        let file = |name: &str| directory.path().join(name);
        let create = |name: &str, hosts: &[&str]| {
            let hosts = hosts.iter().map(|host| (*host).to_owned()).collect();
            CertificateArgs { file: file(name), hosts, days: 1 }.run()
        };
        let summary = create("node.pem", &["localhost", "127.0.0.1"]).unwrap();
        assert!(summary.contains("CN=node, for localhost, 127.0.0.1, valid until "), "{summary}");
        let ca = read(&file("ca.pem")).unwrap();
        let first = read(&file("node.pem")).unwrap();
        create("node.pem", &["localhost"]).unwrap();
        create("alice.pem", &[]).unwrap();
        assert_eq!(read(&file("ca.pem")).unwrap(), ca);
        assert_ne!(read(&file("node.pem")).unwrap(), first);
        for name in ["ca.key", "node.pem", "alice.pem"] {
            assert_eq!(fs::metadata(file(name)).unwrap().permissions().mode() & 0o777, 0o600);
        }
        assert!(create("ca.pem", &[]).is_err());
        assert!(create("node.pem", &["not a host\u{e9}"]).is_err());
        for more in ["localhost:9092", "https://localhost", "[::1]:9092"] {
            assert!(create("node.pem", &[more]).unwrap_err().contains("alone"), "{more}");
        }
        create("node.pem", &["::1"]).unwrap();
        // Creating a new CA here would invalidate the existing certificates.
        fs::remove_file(file("ca.key")).unwrap();
        assert!(create("node.pem", &[]).unwrap_err().starts_with("cannot read"));
    }
}
