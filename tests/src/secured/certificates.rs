//! A test certificate authority (CA) and its certificates, in every file format that clients and brokers read.

use std::path::{Path, PathBuf};
use std::process::Command;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};

use crate::tool::output_of;

/// The password of every keystore and truststore.
pub const STORE_PASSWORD: &str = "store-secret";

/// The subject alternative names of the nodes.
const HOSTS: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

/// The CA that signs the certificates of a test's nodes and clients.
#[derive(Debug)]
pub struct TestCa {
    directory: PathBuf,
    issuer: CertifiedIssuer<'static, KeyPair>,
}

/// A certificate and its key.
#[derive(Clone, Debug)]
pub struct Certificate {
    /// The file path without an extension.
    stem: PathBuf,
}

impl TestCa {
    /// Creates a CA that stores its files in `directory`.
    ///
    /// # Panics
    /// If the directory is not writable.
    #[must_use]
    pub fn new(directory: &Path) -> Self {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, "authority");
        let key = KeyPair::generate().expect("the system has randomness");
        let issuer =
            CertifiedIssuer::self_signed(params, key).expect("valid certificate parameters");
        let authority = Self { directory: directory.to_owned(), issuer };
        std::fs::write(authority.pem(), authority.issuer.pem()).expect("the directory is writable");
        authority
    }

    /// Returns the path of the CA certificate.
    #[must_use]
    pub fn pem(&self) -> PathBuf {
        self.directory.join("ca.pem")
    }

    /// Returns a `JKS` or `PKCS12` truststore with the CA certificate, created by keytool.
    #[must_use]
    pub fn truststore(&self, store_type: &str) -> PathBuf {
        let store = self.directory.join(format!("ca.{store_type}"));
        if !store.exists() {
            let mut keytool = Command::new("keytool");
            keytool.args(["-importcert", "-noprompt", "-alias", "ca", "-storetype", store_type]);
            keytool.args(["-storepass", STORE_PASSWORD, "-file"]).arg(self.pem());
            let _ = output_of(keytool.arg("-keystore").arg(&store), "").ok();
        }
        store
    }

    /// Replaces the CA's revocation list with one that has these serial numbers, and returns its path.
    ///
    /// # Panics
    /// If the directory is not writable.
    pub fn revoke(&self, serials: &[u64]) -> PathBuf {
        self.revoke_until(serials, 3000)
    }

    /// Like [`TestCa::revoke`], for a list that expires at the start of `year`, which must be after 2020.
    pub fn revoke_until(&self, serials: &[u64], year: i32) -> PathBuf {
        let revoked = serials.iter().map(|serial| rcgen::RevokedCertParams {
            serial_number: (*serial).into(),
            revocation_time: rcgen::date_time_ymd(2020, 1, 1),
            reason_code: None,
            invalidity_date: None,
        });
        let list = rcgen::CertificateRevocationListParams {
            this_update: rcgen::date_time_ymd(2020, 1, 1),
            next_update: rcgen::date_time_ymd(year, 1, 1),
            crl_number: 1_u64.into(),
            issuing_distribution_point: None,
            revoked_certs: revoked.collect(),
            key_identifier_method: rcgen::KeyIdMethod::Sha256,
        };
        let list = list.signed_by(&self.issuer).expect("valid list parameters");
        let path = self.directory.join("ca.crl");
        std::fs::write(&path, list.der()).expect("the directory is writable");
        path
    }

    /// Returns the certificate for this name, issuing one if necessary.
    #[must_use]
    pub fn certificate(&self, name: &str) -> Certificate {
        let certificate = Certificate { stem: self.directory.join(name) };
        if certificate.pem().exists() { certificate } else { self.issue(name) }
    }

    /// Issues a certificate with the subject `CN=<name>`, valid for clients and for servers on this machine. Issuing it
    /// again replaces the file and uses a new key.
    #[must_use]
    pub fn issue(&self, name: &str) -> Certificate {
        let mut params = CertificateParams::new(HOSTS.map(str::to_owned)).expect("host names");
        params.distinguished_name.push(DnType::CommonName, name);
        self.issue_with(name, &params)
    }

    /// Issues a certificate with these parameters, in files named `name`.
    ///
    /// # Panics
    /// If the parameters are invalid.
    #[must_use]
    pub fn issue_with(&self, name: &str, params: &CertificateParams) -> Certificate {
        let key = KeyPair::generate().expect("the system has randomness");
        let issued = params.signed_by(&key, &self.issuer).expect("valid certificate parameters");
        let certificate = Certificate { stem: self.directory.join(name) };
        let text = key.serialize_pem() + &issued.pem() + &self.issuer.pem();
        // Replace the file atomically, because brokers and clients may read it at any time.
        let new = certificate.file("new");
        std::fs::write(&new, text).expect("the directory is writable");
        std::fs::rename(new, certificate.pem()).expect("the directory is writable");
        certificate
    }
}

impl Certificate {
    fn file(&self, extension: &str) -> PathBuf {
        self.stem.with_extension(extension)
    }

    /// Returns the path of the key and chain in one file, as in Kafka's PEM keystores.
    #[must_use]
    pub fn pem(&self) -> PathBuf {
        self.file("pem")
    }

    /// Creates a PKCS#12 keystore with openssl.
    #[must_use]
    pub fn pkcs12(&self) -> PathBuf {
        let store = self.file("p12");
        let password = format!("pass:{STORE_PASSWORD}");
        let mut openssl = Command::new("openssl");
        openssl.args(["pkcs12", "-export", "-name", "key", "-passout", &password]);
        let _ = output_of(openssl.arg("-in").arg(self.pem()).arg("-out").arg(&store), "").ok();
        store
    }

    /// Creates a JKS keystore with keytool.
    #[must_use]
    pub fn jks(&self) -> PathBuf {
        let store = self.file("jks");
        drop(std::fs::remove_file(&store));
        let mut keytool = Command::new("keytool");
        keytool.args(["-importkeystore", "-noprompt", "-srcstoretype", "PKCS12"]);
        keytool.args(["-srcstorepass", STORE_PASSWORD, "-deststorepass", STORE_PASSWORD]);
        keytool.args(["-deststoretype", "JKS", "-srckeystore"]).arg(self.pkcs12());
        let _ = output_of(keytool.arg("-destkeystore").arg(&store), "").ok();
        store
    }
}
