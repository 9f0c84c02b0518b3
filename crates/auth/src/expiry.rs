//! Tracks the certificates that this process has loaded from files, and warns before they expire.
//!
//! Loading a certificate registers it, so no server can forget to. In a process with logging, a thread follows renewed
//! files, which an idle server would load only for its next connection.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::{Mutex, Once},
    thread,
    time::Duration,
};

use jiff::Timestamp;
use tokio::time::Instant;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tracing::subscriber::NoSubscriber;
use types::Lock as _;

use crate::{
    credentials::WeakCredentials,
    tls::ServerCertFiles,
    validity::{Phase, Validity},
};

const CHECK_INTERVAL: Duration = Duration::from_secs(2);
const REPEAT_INTERVAL: Duration = Duration::from_secs(60 * 60);

static LOADED: Mutex<BTreeMap<(PathBuf, Kind), Loaded>> = Mutex::new(BTreeMap::new());

/// The purpose of a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// The certificate of a Dragnet identity.
    Identity,
    /// A TLS certificate for third-party clients, such as browsers and Prometheus.
    Server,
    Ca,
}

impl Kind {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Identity => "identity",
            Self::Server => "server",
            Self::Ca => "ca",
        }
    }

    /// Returns instructions for renewing such a certificate.
    pub fn remedy(self) -> &'static str {
        match self {
            Self::Identity => "run `dragnet identity issue` for the same directory; no restart is needed",
            Self::Server => "replace tls.crt and tls.key; no restart is needed",
            Self::Ca => "rotate the CA, as `dragnet identity ca --help` describes, and reissue all certificates",
        }
    }
}

/// A certificate that this process uses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InUse {
    pub dir: PathBuf,
    pub kind: Kind,
    pub validity: Validity,
}

/// The periods of a certificate and of its CA.
#[derive(Clone, Copy)]
pub(crate) struct Periods {
    pub(crate) own: Option<Validity>,
    pub(crate) ca: Option<Validity>,
}

/// The means of reloading a directory.
#[derive(Clone)]
pub(crate) enum Source {
    Identity(WeakCredentials),
    Server(ServerCertFiles),
    /// A server certificate that is not in a file. Its owner registers each new one.
    InMemory,
}

struct Loaded {
    periods: Periods,
    /// A directory can be loaded several times. It is in use as long as one of its sources is.
    sources: Vec<Source>,
}

impl Source {
    fn kind(&self) -> Kind {
        match self {
            Self::Identity(_) => Kind::Identity,
            Self::Server(_) | Self::InMemory => Kind::Server,
        }
    }

    fn is_alive(&self) -> bool {
        match self {
            Self::Identity(credentials) => credentials.is_alive(),
            Self::Server(_) | Self::InMemory => true,
        }
    }

    /// Loads changed files, which registers them if they are valid.
    fn reload(&self) {
        match self {
            Self::Identity(credentials) => credentials.reload(),
            Self::Server(files) => files.reload(),
            Self::InMemory => {}
        }
    }

    fn is_replaced_by(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Identity(old), Self::Identity(new)) => old.is_same(new),
            _servers => true,
        }
    }
}

/// Records that the certificate in `dir` has been loaded.
pub(crate) fn register(dir: &Path, periods: Periods, source: Source) {
    {
        let mut all = LOADED.locked();
        let loaded = all.entry((dir.to_owned(), source.kind())).or_insert(Loaded { periods, sources: Vec::new() });
        loaded.periods = periods;
        loaded.sources.retain(|old| old.is_alive() && !old.is_replaced_by(&source));
        loaded.sources.push(source);
    }
    if tracing::dispatcher::get_default(|logger| !logger.is::<NoSubscriber>()) {
        start_monitor(log);
    }
}

/// Records that a server now presents `chain`, which is not in a file. `name` takes the place of the directory.
pub fn register_in_memory(name: &str, chain: &[CertificateDer<'_>]) {
    let periods = Periods { own: Validity::of_leaf(chain), ca: Validity::of_issuers(chain, &[]) };
    register(Path::new(name), periods, Source::InMemory);
}

/// Returns the certificates that this process uses, and their CAs. Reads no files.
pub fn in_use() -> Vec<InUse> {
    let mut found = BTreeMap::new();
    for ((dir, kind), Loaded { periods, sources }) in &*LOADED.locked() {
        if sources.iter().any(Source::is_alive) {
            found.extend(periods.own.map(|validity| ((dir.clone(), *kind), validity)));
            found.extend(periods.ca.map(|validity| ((dir.clone(), Kind::Ca), validity)));
        }
    }
    found.into_iter().map(|((dir, kind), validity)| InUse { dir, kind, validity }).collect()
}

/// Starts the thread that follows renewals. It calls `warn` when a certificate starts to expire, when it has expired,
/// and hourly after that. Only the first call has an effect, and a program with logging needs none.
pub fn start_monitor(warn: fn(&InUse, Phase)) {
    static STARTED: Once = Once::new();
    STARTED.call_once(|| {
        if let Err(error) = thread::Builder::new().name("certificates".to_owned()).spawn(move || monitor(warn)) {
            tracing::warn!(%error, "failed to start monitoring certificates");
        }
    });
}

fn monitor(warn: fn(&InUse, Phase)) {
    let mut warned: BTreeMap<(PathBuf, Kind), (Phase, Instant)> = BTreeMap::new();
    loop {
        let now_ms = u64::try_from(Timestamp::now().as_millisecond()).unwrap_or(0);
        for certificate in in_use() {
            let key = (certificate.dir.clone(), certificate.kind);
            let phase = certificate.validity.phase(now_ms);
            if phase == Phase::Valid {
                warned.remove(&key);
            } else if warned.get(&key).is_none_or(|(last, at)| *last != phase || at.elapsed() >= REPEAT_INTERVAL) {
                warn(&certificate, phase);
                warned.insert(key, (phase, Instant::now()));
            }
        }
        thread::sleep(CHECK_INTERVAL);
        // Reloading takes the lock.
        let sources: Vec<Source> = LOADED.locked().values().flat_map(|loaded| loaded.sources.clone()).collect();
        sources.iter().for_each(Source::reload);
    }
}

fn log(InUse { dir, kind, validity }: &InUse, phase: Phase) {
    let dir = dir.display();
    let until = validity.expires_at();
    let remedy = kind.remedy();
    let kind = kind.as_str();
    if phase == Phase::Expired {
        tracing::error!(kind, %until, %dir, remedy, "certificate has expired");
    } else {
        tracing::warn!(kind, %until, %dir, remedy, "certificate expires soon");
    }
}

#[cfg(test)]
mod tests {
    use jiff::SignedDuration;

    use super::*;
    use crate::{
        authority::{Authority, CA_LIFETIME},
        credentials::Credentials,
    };

    const HOUR: SignedDuration = SignedDuration::from_hours(1);

    fn listed(dir: &Path) -> Vec<(Kind, Timestamp)> {
        in_use()
            .iter()
            .filter(|found| found.dir == dir)
            .map(|found| (found.kind, found.validity.expires_at()))
            .collect()
    }

    fn authority() -> (Authority, Timestamp) {
        let now = Timestamp::from_second(Timestamp::now().as_second()).unwrap();
        (Authority::new("test.local".parse().unwrap(), now).unwrap(), now)
    }

    #[test]
    fn identity_and_its_ca_are_listed_while_any_holder_uses_them() {
        let (dir, (authority, now)) = (tempfile::tempdir().unwrap(), authority());
        let identity = "spiffe://test.local/worker/main".parse().unwrap();
        authority.issue(&identity, now, HOUR).unwrap().write(dir.path()).unwrap();
        let first = Credentials::read(dir.path()).unwrap();
        drop(Credentials::read(dir.path()).unwrap());
        assert_eq!(listed(dir.path()), [(Kind::Identity, now + HOUR), (Kind::Ca, now + CA_LIFETIME)]);
        drop(first);
        assert_eq!(listed(dir.path()), []);
    }

    #[test]
    fn server_certificate_is_replaced_only_by_a_usable_one() {
        let (dir, (authority, now)) = (tempfile::tempdir().unwrap(), authority());
        let issue = |lifetime| authority.issue_host(&["host".to_owned()], now, lifetime).unwrap();
        issue(HOUR).write_without_ca(dir.path()).unwrap();
        let files = ServerCertFiles::read(dir.path()).unwrap();
        files.config(&[]).unwrap();

        let renewed = issue(HOUR * 5);
        std::fs::write(dir.path().join("tls.crt"), &renewed.certificate).unwrap();
        files.reload();
        assert_eq!(listed(dir.path()), [(Kind::Server, now + HOUR)]);
        renewed.write_without_ca(dir.path()).unwrap();
        files.reload();
        assert_eq!(listed(dir.path()), [(Kind::Server, now + HOUR * 5)]);
    }
}
