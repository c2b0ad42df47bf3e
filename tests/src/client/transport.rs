//! The wire client's plaintext or TLS connection.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::sync::Arc;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

use crate::secured::Access;

/// A socket with optional TLS.
#[derive(Debug)]
pub enum Transport {
    Plain(TcpStream),
    Tls(Box<StreamOwned<ClientConnection, TcpStream>>),
}

impl Transport {
    /// The TLS handshake happens on the first write.
    ///
    /// # Errors
    /// The socket is not connected.
    pub fn new(socket: TcpStream, access: Option<&Access>) -> io::Result<Self> {
        let Some(access) = access.filter(|access| access.authority.is_some()) else {
            return Ok(Self::Plain(socket));
        };
        let name = ServerName::from(socket.peer_addr()?.ip());
        let connection = ClientConnection::new(Arc::new(config(access)), name);
        let connection = connection.map_err(io::Error::other)?;
        Ok(Self::Tls(Box::new(StreamOwned::new(connection, socket))))
    }

    pub(super) fn socket(&self) -> &TcpStream {
        match self {
            Self::Plain(socket) => socket,
            Self::Tls(stream) => &stream.sock,
        }
    }
}

fn config(access: &Access) -> ClientConfig {
    let mut roots = RootCertStore::empty();
    let trusted = access.authority.as_deref().map(certificates).unwrap_or_default();
    let _ = roots.add_parsable_certificates(trusted);
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .expect("the provider supports the default versions")
        .with_root_certificates(roots);
    match &access.certificate {
        None => config.with_no_client_auth(),
        Some(file) => {
            let key = PrivateKeyDer::from_pem_file(file).expect("the file begins with a key");
            config
                .with_client_auth_cert(certificates(file), key)
                .expect("the key matches the certificate")
        }
    }
}

fn certificates(file: &Path) -> Vec<CertificateDer<'static>> {
    let found = CertificateDer::pem_file_iter(file).expect("the file exists");
    found.collect::<Result<_, _>>().expect("certificates")
}

impl Read for Transport {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Plain(socket) => socket.read(buffer),
            Self::Tls(stream) => stream.read(buffer),
        }
    }
}

impl Write for Transport {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Plain(socket) => socket.write(bytes),
            Self::Tls(stream) => stream.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            Self::Plain(socket) => socket.flush(),
            Self::Tls(stream) => stream.flush(),
        }
    }
}
