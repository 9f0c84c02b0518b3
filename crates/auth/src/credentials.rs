//! A program's mTLS certificate and trusted CAs.
//!
//! They are loaded from a directory with `tls.crt`, `tls.key` and `ca.crt`, the layout that cert-manager writes to a
//! Kubernetes Secret. A program that issues certificates can hold its own credentials in memory instead.
//!
//! The files can be rotated at any time, and new connections use the new files. `ca.crt` may hold several CAs, so that
//! a CA can be rotated without downtime.

use std::{
    fmt, fs, io,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, Weak},
    time::Duration,
};

use jiff::Timestamp;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
    time::Instant,
};
use tokio_rustls::{
    TlsAcceptor, TlsConnector, rustls,
    rustls::{
        ClientConfig, ServerConfig,
        crypto::aws_lc_rs,
        pki_types::{CertificateDer, ServerName},
        server::{NoServerSessionStorage, WebPkiClientVerifier},
        version::TLS13,
    },
};
use types::Lock as _;

use crate::{
    authority::IssuedCertificate,
    certificate::{self, CertificateInfo},
    expiry::{self, Periods, Source},
    tls,
    validity::Validity,
};

pub(crate) const CERT_FILE: &str = "tls.crt";
pub(crate) const KEY_FILE: &str = "tls.key";
pub(crate) const CA_FILE: &str = "ca.crt";

/// The DNS name in the certificates of Dragnet's servers: orchestrators (cluster members) and routers. Clients verify
/// this name instead of the server's host name.
pub const MEMBER_NAME: &str = "member.dragnet";

/// Minimum interval between checks for changed files.
const RELOAD_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("failed to read {path}")]
    Read { path: PathBuf, source: io::Error },
    #[error("{path} contains no {what} in PEM format")]
    Pem { path: PathBuf, what: &'static str },
    #[error("invalid certificate in {path}")]
    Certificate { path: PathBuf, source: certificate::Error },
    #[error("the certificate, key and CA bundle in {dir} are invalid or do not match")]
    Unusable { dir: PathBuf, source: rustls::Error },
    #[error("invalid CA certificate in {path}")]
    Authority { path: PathBuf, source: rustls::Error },
    #[error("invalid CA bundle in {dir}")]
    Verifier { dir: PathBuf, source: rustls::server::VerifierBuilderError },
}

/// A connection, with or without TLS.
pub trait Io: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Io for T {}
pub type Stream = Box<dyn Io>;

/// A cheaply cloneable handle to the current credentials, which are reloaded when their files change.
#[derive(Clone)]
pub struct Credentials(Arc<Shared>);

/// A handle that does not keep the credentials alive.
#[derive(Clone)]
pub(crate) struct WeakCredentials(Weak<Shared>);

impl WeakCredentials {
    pub(crate) fn is_alive(&self) -> bool {
        self.0.strong_count() > 0
    }

    pub(crate) fn is_same(&self, other: &Self) -> bool {
        self.0.ptr_eq(&other.0)
    }

    /// Loads the files if they have changed.
    pub(crate) fn reload(&self) {
        if let Some(shared) = self.0.upgrade() {
            Credentials(shared).current();
        }
    }
}

struct Shared {
    /// The directory with the credential files. `None` for in-memory credentials, which are never reloaded.
    dir: Option<PathBuf>,
    state: Mutex<State>,
}

struct State {
    loaded: Loaded,
    stamps: FileStamps,
    checked_at: Instant,
}

#[derive(Clone)]
struct Loaded {
    certificate: CertificateInfo,
    periods: Periods,
    client: Arc<ClientConfig>,
    server: Arc<ServerConfig>,
}

/// The inode, modification time and size of each file, used to detect changes.
type FileStamps = [Option<(u64, i64, i64, u64)>; 3];

impl fmt::Debug for Credentials {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_tuple("Credentials").field(&self.0.dir).finish()
    }
}

impl Credentials {
    pub fn read(dir: &Path) -> Result<Self, Error> {
        let stamps = file_stamps(dir);
        let state = State { loaded: load(dir)?, stamps, checked_at: Instant::now() };
        let periods = state.loaded.periods;
        let credentials = Self(Arc::new(Shared { dir: Some(dir.to_owned()), state: Mutex::new(state) }));
        credentials.register(dir, periods);
        Ok(credentials)
    }

    fn register(&self, dir: &Path, periods: Periods) {
        expiry::register(dir, periods, Source::Identity(WeakCredentials(Arc::downgrade(&self.0))));
    }

    /// Creates in-memory credentials from an issued certificate.
    pub fn in_memory(issued: &IssuedCertificate) -> Result<Self, Error> {
        let state = State { loaded: build_configs_from_issued(issued)?, stamps: [None; 3], checked_at: Instant::now() };
        Ok(Self(Arc::new(Shared { dir: None, state: Mutex::new(state) })))
    }

    /// Replaces the certificate for new connections, in all clones of these credentials.
    pub fn rotate(&self, issued: &IssuedCertificate) -> Result<(), Error> {
        let loaded = build_configs_from_issued(issued)?;
        self.0.state.locked().loaded = loaded;
        Ok(())
    }

    /// Returns this program's identity and the expiry time of its certificate.
    pub fn certificate(&self) -> CertificateInfo {
        self.current().certificate
    }

    /// Returns the client TLS configuration, for callers that open their own connections. These callers must use
    /// [`MEMBER_NAME`] as the server name.
    pub fn client_config(&self) -> Arc<ClientConfig> {
        self.current().client
    }

    /// Returns the current credentials, checking the files at most once per second. If the new files are invalid, the
    /// previous credentials stay in use.
    fn current(&self) -> Loaded {
        let Shared { dir, state } = &*self.0;
        let mut state = state.locked();
        if let Some(dir) = dir
            && state.checked_at.elapsed() >= RELOAD_INTERVAL
        {
            state.checked_at = Instant::now();
            let stamps = file_stamps(dir);
            if stamps != state.stamps {
                match load(dir) {
                    Ok(loaded) => {
                        let until = loaded.certificate.expires_at;
                        tracing::info!(folder = %dir.display(), %until, "certificate reloaded");
                        self.register(dir, loaded.periods);
                        state.loaded = loaded;
                    }
                    Err(error) => tracing::warn!(%error, "failed to reload the certificate; keeping the previous one"),
                }
                state.stamps = stamps;
            }
        }
        state.loaded.clone()
    }

    /// Performs the server side of the handshake. Also returns the client's identity, or `None` if it presented no
    /// certificate.
    pub async fn accept(
        &self,
        stream: TcpStream,
    ) -> io::Result<(Stream, Option<Result<CertificateInfo, certificate::Error>>)> {
        let loaded = self.current();
        let stream = TlsAcceptor::from(loaded.server).accept(stream).await?;
        let peer_certificate = stream.get_ref().1.peer_certificates().and_then(|chain| chain.first());
        let caller = peer_certificate.map(CertificateInfo::from_der);
        Ok((Box::new(stream), caller))
    }

    /// Performs the client side of the handshake. Fails unless the server is an orchestrator or a router in this
    /// program's trust domain.
    pub async fn connect(&self, stream: TcpStream) -> io::Result<Stream> {
        let loaded = self.current();
        let expires_at = loaded.certificate.expires_at;
        if expires_at <= Timestamp::now() {
            let location = self.0.dir.as_ref().map(|dir| format!(" in {}", dir.display())).unwrap_or_default();
            let own = &loaded.certificate.identity;
            return Err(io::Error::other(format!(
                "the certificate of {own}{location} expired at {expires_at}; get a new one"
            )));
        }
        let name = ServerName::try_from(MEMBER_NAME).map_err(io::Error::other)?;
        match TlsConnector::from(loaded.client).connect(name, stream).await {
            Ok(stream) => {
                let peer_certificate = stream.get_ref().1.peer_certificates().and_then(|chain| chain.first());
                check_domain(&loaded.certificate, peer_certificate)?;
                Ok(Box::new(stream))
            }
            Err(error) if is_plaintext_response(&error) => Err(io::Error::other(PlaintextServer)),
            Err(error) => Err(error),
        }
    }
}

/// Checks that the server is in this program's trust domain. A valid certificate is not enough, because several
/// clusters may share a CA.
fn check_domain(own: &CertificateInfo, peer_certificate: Option<&CertificateDer<'_>>) -> io::Result<()> {
    let member = peer_certificate
        .map(CertificateInfo::from_der)
        .ok_or_else(|| io::Error::other("the server presented no certificate"))?;
    let member = member.map_err(io::Error::other)?.identity;
    if member.domain == own.identity.domain {
        return Ok(());
    }
    let own = &own.identity;
    Err(io::Error::other(format!("the server is {member}, which is in a different trust domain than {own}")))
}

/// Error for a server that responded in plaintext.
#[derive(Debug, thiserror::Error)]
#[error("the server does not use TLS, perhaps because it runs with --access open; connect without an identity")]
struct PlaintextServer;

/// Returns whether [`Credentials::connect`] failed specifically because the server responded in plaintext.
pub fn is_plaintext_server(error: &io::Error) -> bool {
    error.get_ref().is_some_and(|error| error.is::<PlaintextServer>())
}

/// Returns whether a handshake failed because the server does not speak TLS, judging by the first byte of its response.
fn is_plaintext_response(error: &io::Error) -> bool {
    let error = error.get_ref().and_then(|error| error.downcast_ref());
    matches!(error, Some(rustls::Error::InvalidMessage(rustls::InvalidMessage::InvalidContentType)))
}

fn file_stamps(dir: &Path) -> FileStamps {
    [CERT_FILE, KEY_FILE, CA_FILE].map(|name| {
        let file = fs::metadata(dir.join(name)).ok()?;
        Some((file.ino(), file.mtime(), file.mtime_nsec(), file.len()))
    })
}

fn load(dir: &Path) -> Result<Loaded, Error> {
    build_configs(dir, &tls::read(dir, CERT_FILE)?, &tls::read(dir, KEY_FILE)?, &tls::read(dir, CA_FILE)?)
}

fn build_configs_from_issued(issued: &IssuedCertificate) -> Result<Loaded, Error> {
    let IssuedCertificate { ca_bundle, certificate, key } = issued;
    build_configs(Path::new(""), certificate.as_bytes(), key.as_bytes(), ca_bundle.as_bytes())
}

/// Builds the TLS configurations from PEM data. `dir` is used in error messages.
fn build_configs(dir: &Path, certificate: &[u8], key: &[u8], ca_bundle: &[u8]) -> Result<Loaded, Error> {
    let unusable = |source| Error::Unusable { dir: dir.to_owned(), source };
    let chain = tls::certificates(&dir.join(CERT_FILE), certificate)?;
    let key = tls::private_key(&dir.join(KEY_FILE), key)?;
    let authorities = tls::certificates(&dir.join(CA_FILE), ca_bundle)?;
    let periods = Periods { own: Validity::of_leaf(&chain), ca: Validity::of_issuers(&chain, &authorities) };
    let ca_bundle = Arc::new(tls::root_store(&dir.join(CA_FILE), ca_bundle)?);
    let own = CertificateInfo::from_der(&chain[0]);
    let own = own.map_err(|source| Error::Certificate { path: dir.join(CERT_FILE), source })?;

    let provider = Arc::new(aws_lc_rs::default_provider());
    let mut client = ClientConfig::builder_with_provider(Arc::clone(&provider))
        .with_protocol_versions(&[&TLS13])
        .map_err(unusable)?
        .with_root_certificates(Arc::clone(&ca_bundle))
        .with_client_auth_cert(chain.clone(), key.clone_key())
        .map_err(unusable)?;
    client.alpn_protocols = vec![b"h2".to_vec()];
    // Complete the handshake without a client certificate, so that the client can get a helpful error.
    let verifier = WebPkiClientVerifier::builder_with_provider(ca_bundle, Arc::clone(&provider))
        .allow_unauthenticated()
        .build()
        .map_err(|source| Error::Verifier { dir: dir.to_owned(), source })?;
    let mut server = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&TLS13])
        .map_err(unusable)?
        .with_client_cert_verifier(verifier)
        .with_single_cert(chain, key)
        .map_err(unusable)?;
    server.alpn_protocols = vec![b"h2".to_vec()];
    // Disable session resumption, which would let a certificate that is no longer trusted keep working for a while.
    server.session_storage = Arc::new(NoServerSessionStorage {});
    server.send_tls13_tickets = 0;
    Ok(Loaded { certificate: own, periods, client: Arc::new(client), server: Arc::new(server) })
}

#[cfg(test)]
mod tests {
    use jiff::SignedDuration;
    use tokio::{io::AsyncReadExt as _, net::TcpListener};

    use super::*;
    use crate::authority::Authority;

    const DAY: SignedDuration = SignedDuration::from_hours(24);

    fn issue(
        authority: &Authority,
        identity_uri: &str,
        from: Timestamp,
        lifetime: SignedDuration,
    ) -> tempfile::TempDir {
        let dir = tempfile::tempdir().unwrap();
        authority.issue(&identity_uri.parse().unwrap(), from, lifetime).unwrap().write(dir.path()).unwrap();
        dir
    }

    fn authority() -> Authority {
        Authority::new("test.local".parse().unwrap(), Timestamp::now() - 10 * DAY).unwrap()
    }

    /// Lets the reload interval elapse.
    fn expire_reload_interval(credentials: &Credentials) {
        credentials.0.state.lock().unwrap().checked_at -= RELOAD_INTERVAL;
    }

    /// Connects using the client's current configuration, and returns the identity that the server sees.
    async fn handshake(server: &Credentials, client: &Credentials) -> io::Result<Option<CertificateInfo>> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?;
        let config = client.current().client;
        let connecting = async {
            let name = ServerName::try_from(MEMBER_NAME).unwrap();
            let mut stream = TlsConnector::from(config).connect(name, TcpStream::connect(address).await?).await?;
            stream.read_u8().await // wait for the server to accept or reject
        };
        let accepting = async {
            let (_, caller) = server.accept(listener.accept().await?.0).await?;
            Ok::<_, io::Error>(caller.map(Result::unwrap))
        };
        tokio::join!(connecting, accepting).1
    }

    #[tokio::test]
    async fn authenticates_only_valid_client_certificates() {
        let (ca, other_ca) = (authority(), authority());
        let now = Timestamp::now();
        let member = issue(&ca, "spiffe://test.local/member/one", now, DAY);
        let member = Credentials::read(member.path()).unwrap();
        let ada = issue(&ca, "spiffe://test.local/ns/red/analyst/ada", now, DAY);
        let peer = handshake(&member, &Credentials::read(ada.path()).unwrap()).await.unwrap().unwrap();
        assert_eq!(peer.identity.to_string(), "spiffe://test.local/ns/red/analyst/ada");

        let expired = issue(&ca, "spiffe://test.local/admin/late", now - 3 * DAY, DAY);
        assert!(
            handshake(&member, &Credentials::read(expired.path()).unwrap()).await.is_err(),
            "the certificate has expired"
        );
        let foreign = issue(&other_ca, "spiffe://test.local/admin/root", now, DAY);
        fs::copy(ada.path().join(CA_FILE), foreign.path().join(CA_FILE)).unwrap();
        assert!(handshake(&member, &Credentials::read(foreign.path()).unwrap()).await.is_err(), "signed by another CA");
    }

    #[tokio::test]
    async fn rejects_server_without_member_role() {
        let ca = authority();
        let now = Timestamp::now();
        let [worker, ada] = ["spiffe://test.local/worker/main", "spiffe://test.local/admin/ada"]
            .map(|identity_uri| issue(&ca, identity_uri, now, DAY))
            .map(|dir| Credentials::read(dir.path()).unwrap());
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let stream = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let accepting = async { worker.accept(listener.accept().await?.0).await.map(|_| ()) };
        let (connected, _) = tokio::join!(ada.connect(stream), accepting);
        assert!(connected.is_err());
    }

    #[tokio::test]
    async fn rejects_member_of_another_trust_domain() {
        let ca = authority();
        let now = Timestamp::now();
        let in_memory = |identity_uri: &str| {
            Credentials::in_memory(&ca.issue(&identity_uri.parse().unwrap(), now, DAY).unwrap()).unwrap()
        };
        let member = in_memory("spiffe://one.local/member/one");
        assert!(handshake(&member, &in_memory("spiffe://one.local/admin/ada")).await.is_ok());
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let stream = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let accepting = async { member.accept(listener.accept().await?.0).await.map(|_| ()) };
        let ada = in_memory("spiffe://two.local/admin/ada");
        let (connected, _) = tokio::join!(ada.connect(stream), accepting);
        let message = connected.err().unwrap().to_string();
        assert!(message.contains("different trust domain"), "{message}");
    }

    #[tokio::test]
    async fn reloads_rotated_certificate_and_ignores_partial_rotation() {
        let ca = authority();
        let dir = issue(&ca, "spiffe://test.local/worker/main", Timestamp::now(), DAY);
        let credentials = Credentials::read(dir.path()).unwrap();
        let before = credentials.certificate();
        let next = ca.issue(&before.identity, Timestamp::now(), 2 * DAY).unwrap();
        fs::write(dir.path().join(KEY_FILE), &next.key).unwrap();
        expire_reload_interval(&credentials);
        assert_eq!(credentials.certificate(), before);
        fs::write(dir.path().join(CERT_FILE), &next.certificate).unwrap();
        expire_reload_interval(&credentials);
        assert!(credentials.certificate().expires_at > before.expires_at);
    }
}
