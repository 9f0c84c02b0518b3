//! Authentication and TLS configuration for the Redis port.
//!
//! Passwords and the certificate come from files that can be rotated at any time. Event loops use the most recently
//! loaded values and never read the disk.

use std::{
    collections::BTreeMap,
    fmt, fs, io,
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
};

use arc_swap::ArcSwap;
use auth::{accounts::Accounts, tls::ServerCertFiles};
use tokio_rustls::rustls::{self, ServerConfig, ServerConnection};
use types::Lock as _;

/// Name of the default user, as in Redis.
const DEFAULT_USER: &str = "default";

/// Paths of the passwords and the certificate.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Files {
    /// File whose first line is the password of the user `default`.
    pub password: Option<PathBuf>,
    /// Directory with one file per additional user, named after the user. Each line is a valid password.
    pub users: Option<PathBuf>,
    /// Directory with `tls.crt` and `tls.key`.
    pub tls: Option<PathBuf>,
}

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("failed to read the password in {path}")]
    Password { path: PathBuf, source: io::Error },
    #[error("the password in {path} is empty")]
    EmptyPassword { path: PathBuf },
    #[error("failed to list the users in {path}")]
    Users { path: PathBuf, source: io::Error },
    #[error("no users found in {path}; add one file per user, named after the user and containing the password")]
    NoUsers { path: PathBuf },
    #[error("{path}: a user name must be 1 to 100 letters, digits, dots, dashes, underscores or @")]
    UserName { path: PathBuf },
    #[error("failed to load the TLS certificate")]
    Certificate(#[from] auth::credentials::Error),
}

#[derive(Debug)]
pub struct AuthConfig {
    files: Files,
    /// The local operating system accounts that may connect. `None` allows any client.
    accounts: Option<Accounts>,
    users: ArcSwap<Users>,
    tls: Option<ArcSwap<Tls>>,
    /// The last reload error, kept so that it is logged only once.
    last_error: Mutex<String>,
}

struct Tls {
    certificate: ServerCertFiles,
    config: Arc<ServerConfig>,
}

/// An authenticated user. The login ends when the user is removed.
#[derive(Debug)]
pub(crate) struct Login {
    pub(crate) name: String,
    revoked: AtomicBool,
}

/// A password. Never printed.
#[derive(Clone, PartialEq, Eq)]
struct Password(Vec<u8>);

/// Users by name. All have the same permissions, because the server is read-only.
#[derive(Clone, Debug, Default)]
struct Users(BTreeMap<String, User>);

#[derive(Clone, Debug)]
struct User {
    /// Valid passwords. `None` accepts any password, as Redis does for the user `default` until a password is set.
    passwords: Option<Vec<Password>>,
    login: Arc<Login>,
}

impl AuthConfig {
    pub fn new(files: Files) -> Result<Self, Error> {
        let users = ArcSwap::from_pointee(Users::read(&files)?);
        let tls = files.tls.as_deref().map(Tls::read).transpose()?.map(ArcSwap::from_pointee);
        Ok(Self { files, accounts: None, users, tls, last_error: Mutex::default() })
    }

    /// Accepts connections only from these local accounts. Any configured passwords are still required.
    #[must_use]
    pub fn restricted_to(self, accounts: Option<Accounts>) -> Self {
        Self { accounts, ..self }
    }

    pub(crate) fn accounts(&self) -> Option<&Accounts> {
        self.accounts.as_ref()
    }

    /// Returns whether any files are configured, and so need reloading.
    pub(crate) fn has_files(&self) -> bool {
        self.files != Files::default()
    }

    /// Reloads the password and certificate files. If a file is invalid, keeps the current values and logs the error
    /// once.
    pub(crate) fn reload(&self) {
        let mut last_error = self.last_error.locked();
        match self.try_reload() {
            Ok(()) => last_error.clear(),
            Err(error) => {
                let reason = telemetry::chain(&error);
                if *last_error != reason {
                    tracing::warn!(
                        error = reason,
                        "failed to reload passwords or the certificate; keeping the current ones"
                    );
                    *last_error = reason;
                }
            }
        }
    }

    fn try_reload(&self) -> Result<(), Error> {
        let (users, before) = (Users::read(&self.files)?, self.users.load_full());
        if !users.same_credentials(&before) {
            self.users.store(Arc::new(users.inherit_logins(&before)));
            tracing::info!("users and passwords reloaded");
        }
        if let (Some(tls), Some(dir)) = (&self.tls, &self.files.tls) {
            let certificate = ServerCertFiles::read(dir)?;
            if tls.load().certificate != certificate {
                tls.store(Arc::new(Tls::new(certificate)?));
                tracing::info!(dir = %dir.display(), "certificate reloaded");
            }
        }
        Ok(())
    }

    /// Returns the login for unauthenticated clients, or `None` if a password is required.
    pub(crate) fn anonymous_login(&self) -> Option<Arc<Login>> {
        let users = self.users.load();
        users.0.get(DEFAULT_USER).filter(|user| user.passwords.is_none()).map(|user| Arc::clone(&user.login))
    }

    /// Checks a password and returns the login. A `user` of `None` means the default user.
    pub(crate) fn log_in(&self, user: Option<&[u8]>, password: &[u8]) -> Option<Arc<Login>> {
        let users = self.users.load();
        let user = users.0.get(user.map_or(Ok(DEFAULT_USER), str::from_utf8).ok()?)?;
        // Compare with every password, so that timing does not reveal which one matched.
        let matches_any =
            |passwords: &Vec<Password>| passwords.iter().fold(false, |found, one| found | one.matches(password));
        user.passwords.as_ref().is_none_or(matches_any).then(|| Arc::clone(&user.login))
    }

    pub(crate) fn users(&self) -> Vec<String> {
        self.users.load().0.keys().cloned().collect()
    }

    pub(crate) fn has_tls(&self) -> bool {
        self.tls.is_some()
    }

    /// Creates the TLS state for a new connection. Returns `None` if TLS is disabled.
    pub(crate) fn accept(&self) -> Option<Result<ServerConnection, rustls::Error>> {
        self.tls.as_ref().map(|tls| ServerConnection::new(Arc::clone(&tls.load().config)))
    }
}

impl Tls {
    fn read(dir: &Path) -> Result<Self, Error> {
        Self::new(ServerCertFiles::read(dir)?)
    }

    fn new(certificate: ServerCertFiles) -> Result<Self, Error> {
        Ok(Self { config: certificate.config(&[])?, certificate })
    }
}

impl fmt::Debug for Tls {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Tls(..)")
    }
}

impl Login {
    pub(crate) fn is_revoked(&self) -> bool {
        self.revoked.load(Ordering::Relaxed)
    }
}

impl Password {
    /// Compares `guess` with the password. The time taken does not depend on which bytes match.
    fn matches(&self, guess: &[u8]) -> bool {
        let differences = self.0.iter().zip(guess).fold(0, |all, (a, b)| all | (a ^ b));
        self.0.len() == guess.len() && differences == 0
    }
}

impl fmt::Debug for Password {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Password(..)")
    }
}

impl Users {
    fn read(files: &Files) -> Result<Self, Error> {
        let Files { password, users: dir, tls: _ } = files;
        let mut users = BTreeMap::new();
        let mut add = |name: &str, passwords| {
            let login = Arc::new(Login { name: name.to_owned(), revoked: AtomicBool::new(false) });
            users.insert(name.to_owned(), User { passwords, login })
        };
        if password.is_none() && dir.is_none() {
            add(DEFAULT_USER, None);
        }
        if let Some(dir) = dir {
            let failed = |source| Error::Users { path: dir.clone(), source };
            for entry in fs::read_dir(dir).map_err(failed)? {
                let (name, path) = entry.map(|entry| (entry.file_name(), entry.path())).map_err(failed)?;
                let name = name.to_string_lossy();
                // Skip dot files, which Kubernetes creates in mounted volumes.
                if !name.starts_with('.') {
                    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b".-_@".contains(&byte);
                    if name.len() > 100 || !name.bytes().all(is_plain) {
                        return Err(Error::UserName { path });
                    }
                    add(&name, Some(with_trimmed(read_passwords(&path)?)));
                }
            }
        }
        if let Some(path) = password {
            let first = read_passwords(path)?.into_iter().take(1).collect();
            add(DEFAULT_USER, Some(with_trimmed(first)));
        }
        match dir {
            Some(path) if users.is_empty() => Err(Error::NoUsers { path: path.clone() }),
            _ => Ok(Self(users)),
        }
    }

    fn same_credentials(&self, others: &Self) -> bool {
        let pairs = self.0.iter().zip(&others.0);
        self.0.len() == others.0.len()
            && pairs
                .into_iter()
                .all(|((name, user), (other, other_user))| name == other && user.passwords == other_user.passwords)
    }

    /// Carries over logins from the previous user list, `before`. Users that still exist stay logged in. Removed users
    /// are logged out, as in Redis.
    fn inherit_logins(mut self, before: &Self) -> Self {
        for (name, User { login, .. }) in &before.0 {
            match self.0.get_mut(name) {
                Some(user) => user.login = Arc::clone(login),
                None => login.revoked.store(true, Ordering::Relaxed),
            }
        }
        self
    }
}

/// Reads one password per line. The first line must not be empty, because `--password-file` uses only that line.
fn read_passwords(path: &Path) -> Result<Vec<Password>, Error> {
    let text = fs::read(path).map_err(|source| Error::Password { path: path.to_owned(), source })?;
    let text = types::text::to_utf8(&text);
    let lines = text.split(|byte| *byte == b'\n').map(|line| line.strip_suffix(b"\r").unwrap_or(line));
    let mut lines = lines.peekable();
    if lines.peek().is_none_or(|first| first.is_empty()) {
        return Err(Error::EmptyPassword { path: path.to_owned() });
    }
    Ok(lines.filter(|line| !line.is_empty()).map(|line| Password(line.to_vec())).collect())
}

/// Adds each password without the white space around it, which is invisible in an editor and rarely meant.
fn with_trimmed(mut passwords: Vec<Password>) -> Vec<Password> {
    let trimmed = passwords.iter().map(|password| Password(password.0.trim_ascii().to_vec()));
    let trimmed: Vec<_> = trimmed.filter(|it| !it.0.is_empty() && !passwords.contains(it)).collect();
    passwords.extend(trimmed);
    passwords
}

#[cfg(test)]
mod tests {
    use super::*;

    fn auth_config(files: &[(&str, &str)], password: Option<&str>) -> (tempfile::TempDir, Result<AuthConfig, Error>) {
        let dir = tempfile::tempdir().unwrap();
        files.iter().for_each(|(name, text)| fs::write(dir.path().join(name), text).unwrap());
        let users = (!files.is_empty()).then(|| dir.path().to_owned());
        let password = password.map(|name| dir.path().join(name));
        let client_auth = AuthConfig::new(Files { password, users, tls: None });
        (dir, client_auth)
    }

    fn name(login: Option<Arc<Login>>) -> Option<String> {
        login.map(|login| login.name.clone())
    }

    #[test]
    fn passwords_may_be_saved_on_windows() {
        let text = "\u{feff}sécret \r\n";
        for saved in [text.into(), text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>()] {
            let dir = tempfile::tempdir().unwrap();
            let path = dir.path().join("password");
            fs::write(&path, saved).unwrap();
            let config = AuthConfig::new(Files { password: Some(path), users: None, tls: None }).unwrap();
            let accepted = ["sécret", "sécret ", " sécret"].map(|it| config.log_in(None, it.as_bytes()).is_some());
            assert_eq!(accepted, [true, true, false]);
        }
    }

    #[test]
    fn without_files_any_client_is_the_default_user() {
        let client_auth = AuthConfig::new(Files::default()).unwrap();
        assert_eq!(name(client_auth.anonymous_login()).as_deref(), Some(DEFAULT_USER));
        assert_eq!(name(client_auth.log_in(None, b"anything")).as_deref(), Some(DEFAULT_USER));
        assert_eq!(name(client_auth.log_in(Some(b"ada"), b"anything")), None);
    }

    #[test]
    fn users_have_their_own_passwords_and_disable_the_default_user() {
        let (dir, client_auth) = auth_config(&[("ada", "one\r\ntwo\n"), ("bo", "three"), ("..data", "x")], None);
        let client_auth = client_auth.unwrap();
        assert!(client_auth.anonymous_login().is_none());
        let log_in =
            |user: &str, password: &str| client_auth.log_in(Some(user.as_bytes()), password.as_bytes()).is_some();
        assert!(log_in("ada", "one") && log_in("ada", "two") && log_in("bo", "three"));
        assert!(
            !log_in("ada", "three") && !log_in("ada", "") && !log_in("..data", "x") && !log_in(DEFAULT_USER, "one")
        );
        assert!(client_auth.log_in(None, b"one").is_none());
        assert!(!format!("{client_auth:?}").contains("three"));

        let (ada, bo) =
            (client_auth.log_in(Some(b"ada"), b"one").unwrap(), client_auth.log_in(Some(b"bo"), b"three").unwrap());
        fs::write(dir.path().join("ada"), "four").unwrap();
        fs::remove_file(dir.path().join("bo")).unwrap();
        client_auth.reload();
        assert!(!log_in("ada", "one") && log_in("ada", "four") && !log_in("bo", "three"));
        assert_eq!([ada, bo].map(|login| login.is_revoked()), [false, true]);
        // A partly written file is ignored.
        fs::write(dir.path().join("ada"), "").unwrap();
        client_auth.reload();
        assert!(log_in("ada", "four"));
    }

    #[test]
    fn password_file_uses_only_its_first_line() {
        let (dir, _) = auth_config(&[("password", "secret\r\nmore")], None);
        let files = Files { password: Some(dir.path().join("password")), ..Files::default() };
        let client_auth = AuthConfig::new(files).unwrap();
        assert_eq!(
            ["secret", "secreT", "more"].map(|word| client_auth.log_in(None, word.as_bytes()).is_some()),
            [true, false, false]
        );
        assert_eq!(name(client_auth.log_in(Some(b"default"), b"secret")).as_deref(), Some(DEFAULT_USER));
    }

    #[test]
    fn rejects_invalid_credential_files_at_startup() {
        let error_for = |files: &[(&str, &str)], password| auth_config(files, password).1.unwrap_err().to_string();
        assert!(error_for(&[("ada", "\n")], None).contains("is empty"));
        assert!(error_for(&[("..data", "x")], None).contains("no users found"));
        assert!(error_for(&[("a b", "x")], None).contains("a user name must be"));
        assert!(error_for(&[("ada", "x")], Some("nowhere")).contains("failed to read the password"));
    }
}
