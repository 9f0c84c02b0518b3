//! TLS for third-party clients, such as Redis clients and Prometheus, that verify a server's host name rather than its
//! Dragnet identity.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

use tokio::net::TcpStream;
use tokio_rustls::{
    TlsConnector,
    client::TlsStream,
    rustls::{
        self, ClientConfig, RootCertStore, ServerConfig,
        crypto::aws_lc_rs,
        pki_types::{CertificateDer, PrivateKeyDer, ServerName, pem::PemObject as _},
        server::WebPkiClientVerifier,
    },
};

use crate::{
    credentials::{CA_FILE, CERT_FILE, Error, KEY_FILE},
    expiry::{self, Periods, Source},
    validity::Validity,
};

/// A server's certificate and key, as read from `tls.crt` and `tls.key` in a directory.
#[derive(Clone, PartialEq, Eq)]
pub struct ServerCertFiles {
    dir: PathBuf,
    certificate: Vec<u8>,
    key: Vec<u8>,
    /// The content of `ca.crt`, if client certificates are accepted.
    ca_bundle: Option<Vec<u8>>,
}

impl ServerCertFiles {
    pub fn read(dir: &Path) -> Result<Self, Error> {
        let (certificate, key) = (read(dir, CERT_FILE)?, read(dir, KEY_FILE)?);
        Ok(Self { dir: dir.to_owned(), certificate, key, ca_bundle: None })
    }

    /// Like `read`, but also reads `ca.crt` if that file exists. With a `ca.crt`, the server requests client
    /// certificates. The server decides how to treat clients that present no certificate.
    pub fn read_with_client_ca(dir: &Path) -> Result<Self, Error> {
        let ca_bundle = match read_pem(&dir.join(CA_FILE)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            read => Some(read.map_err(|source| Error::Read { path: dir.join(CA_FILE), source })?),
        };
        Ok(Self { ca_bundle, ..Self::read(dir)? })
    }

    /// Returns whether client certificates are requested.
    pub fn requests_client_certificate(&self) -> bool {
        self.ca_bundle.is_some()
    }

    /// Builds the server configuration with the given ALPN `protocols`. An empty list disables ALPN.
    ///
    /// From then on, [`expiry`] tracks the certificate.
    pub fn config(&self, protocols: &[&[u8]]) -> Result<Arc<ServerConfig>, Error> {
        let Self { dir, certificate, key, ca_bundle } = self;
        let unusable = |source| Error::Unusable { dir: dir.clone(), source };
        let provider = Arc::new(aws_lc_rs::default_provider());
        let config = ServerConfig::builder_with_provider(Arc::clone(&provider))
            .with_safe_default_protocol_versions()
            .map_err(unusable)?;
        let config = match ca_bundle {
            None => config.with_no_client_auth(),
            Some(pem) => {
                let roots = root_store(&dir.join(CA_FILE), pem)?;
                let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider)
                    .allow_unauthenticated()
                    .build()
                    .map_err(|source| Error::Verifier { dir: dir.clone(), source })?;
                config.with_client_cert_verifier(verifier)
            }
        };
        let chain = certificates(&dir.join(CERT_FILE), certificate)?;
        let authorities = ca_bundle.as_ref().map(|pem| certificates(&dir.join(CA_FILE), pem)).transpose()?;
        let ca = Validity::of_issuers(&chain, &authorities.unwrap_or_default());
        let periods = Periods { own: Validity::of_leaf(&chain), ca };
        let mut config = config.with_single_cert(chain, private_key(&dir.join(KEY_FILE), key)?).map_err(unusable)?;
        config.alpn_protocols = protocols.iter().map(|protocol| protocol.to_vec()).collect();
        expiry::register(dir, periods, Source::Server(self.clone()));
        Ok(Arc::new(config))
    }

    /// Tells [`expiry`] about changed files, if the server can use them. The server reports those that it cannot.
    pub(crate) fn reload(&self) {
        let read = if self.ca_bundle.is_some() { Self::read_with_client_ca } else { Self::read };
        if let Ok(files) = read(&self.dir)
            && files != *self
        {
            drop(files.config(&[]));
        }
    }
}

/// Builds a client configuration that trusts the CAs in a PEM file and presents no certificate.
pub fn client_config(ca_bundle: &Path) -> Result<Arc<ClientConfig>, Error> {
    let pem = read_pem(ca_bundle).map_err(|source| Error::Read { path: ca_bundle.to_owned(), source })?;
    let unusable = |source| Error::Unusable { dir: ca_bundle.to_owned(), source };
    let config = ClientConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()
        .map_err(unusable)?
        .with_root_certificates(root_store(ca_bundle, &pem)?)
        .with_no_client_auth();
    Ok(Arc::new(config))
}

/// Connects to `HOST:PORT`, verifying the host name against the CAs in a PEM file.
pub async fn connect(address: &str, ca_bundle: &Path) -> io::Result<TlsStream<TcpStream>> {
    let config = client_config(ca_bundle).map_err(io::Error::other)?;
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
    let host = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
    let stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    TlsConnector::from(config).connect(host, stream).await
}

pub(crate) fn read(dir: &Path, name: &str) -> Result<Vec<u8>, Error> {
    let path = dir.join(name);
    read_pem(&path).map_err(|source| Error::Read { path, source })
}

/// Reads a PEM file as UTF-8. The PEM parser would silently skip a section that starts with a byte order mark.
fn read_pem(path: &Path) -> io::Result<Vec<u8>> {
    fs::read(path).map(|bytes| types::text::to_utf8(&bytes))
}

/// Parses one or more PEM certificates. `path` is used in error messages.
pub(crate) fn certificates(path: &Path, pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, Error> {
    let missing = || Error::Pem { path: path.to_owned(), what: "certificate" };
    let found: Vec<_> = CertificateDer::pem_slice_iter(pem).collect::<Result<_, _>>().map_err(|_| missing())?;
    if found.is_empty() { Err(missing()) } else { Ok(found) }
}

pub(crate) fn private_key(path: &Path, pem: &[u8]) -> Result<PrivateKeyDer<'static>, Error> {
    PrivateKeyDer::from_pem_slice(pem).map_err(|_| Error::Pem { path: path.to_owned(), what: "private key" })
}

pub(crate) fn root_store(path: &Path, pem: &[u8]) -> Result<RootCertStore, Error> {
    let mut roots = RootCertStore::empty();
    for authority in certificates(path, pem)? {
        let unusable = |source: rustls::Error| Error::Authority { path: path.to_owned(), source };
        roots.add(authority).map_err(unusable)?;
    }
    Ok(roots)
}
