//! The data directory of a local cluster.
//!
//! ```text
//! D/lock                      locked by the running `up`; contains its process ID
//! D/up.json                   ports, number of members, whether the cluster was bootstrapped
//! D/objects/                  object storage, or empty with --storage; its group decides who may connect
//! D/orchestrator-1..N/        Raft log and snapshots of each member
//! D/kv-server-1..N/           dataset versions that each key-value server has fetched
//! D/topology.json             hash slots of the key-value servers
//! D/worked-out/               the worker's cache of analyzed rulesets, which speeds up restarts
//! D/keyring/                  the keys that encrypt the secrets of alert destinations and rule feeds
//! D/web/                      the web server's key and findings index
//! D/uploads/TENANT/           files uploaded through the web server
//! D/metrics/                  the address of the metrics port, and the token for the processes' own ports
//! D/logs/NAME.log[.old]       output of each process
//! ```
//!
//! A site keeps its placement in `D/objects/`, and also has:
//!
//! ```text
//! D/site.yaml                 the site file, which the user may edit
//! D/cells/NAME/               objects/, orchestrator-1/ and worked-out/ of each cell
//! ```

use std::{
    fs::{self, File, TryLockError},
    io::{self, ErrorKind, Read as _, Write as _},
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, bail};
use cli::{dirs, report::UsageError};
use serde::{Deserialize, Serialize};
use url::Url;

use super::{dark_reads::DarkReads, site::CellCounts};

/// The supported member counts. More than 3 members on one machine would add nothing.
pub(crate) const MEMBER_COUNTS: [u16; 2] = [1, 3];

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Layout {
    root: PathBuf,
}

/// The contents of `up.json`. Ports are fixed at bootstrap, because members identify each other by address.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Settings {
    pub(crate) format: u32,
    /// The first member's port. The other members use the following ports.
    pub(crate) port: u16,
    /// Whether all ports lie in one block of 50. `false` in directories of release 0.7 and earlier.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) compact_ports: bool,
    pub(crate) orchestrators: u16,
    /// True once the cluster exists. From then on, a member without data joins this cluster and never bootstraps a new
    /// one.
    pub(crate) bootstrapped: bool,
    /// The URL of the object storage, or `None` for `objects` in the data directory. Fixed at bootstrap.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) storage: Option<String>,
    /// URLs of the locally served datasets.
    #[serde(default)]
    pub(crate) datasets: Vec<String>,
    /// Number of key-value servers. A value of 0 is treated as 1.
    #[serde(default)]
    pub(crate) kv_servers: u16,
    /// Externally served datasets, as `NAME=redis://..`.
    #[serde(default)]
    pub(crate) kv: Vec<String>,
    #[serde(default, skip_serializing_if = "DarkReads::is_empty")]
    pub(crate) dark_reads: DarkReads,
    /// A Unix group whose members may use the cluster, in addition to the owner and root.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) group: Option<String>,
    /// Absolute path of the file with archive passwords. The passwords themselves are never stored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) archive_passwords: Option<PathBuf>,
    /// Absolute path of the file with storage profiles.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) storage_profiles: Option<PathBuf>,
    /// The retention period. `None` keeps everything.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) retention_ms: Option<u64>,
    /// The cells of a site. `None` for a standalone cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) cells: Option<CellCounts>,
}

impl Settings {
    pub(crate) const FORMAT: u32 = 1;
    /// The format version of `up.json` for a site. A standalone cluster uses a different version. Releases without site
    /// support therefore reject a site's directory instead of starting it as a standalone cluster.
    pub(crate) const SITE_FORMAT: u32 = 2;
    /// The format version of `up.json` with a storage URL. Releases without `--storage` reject it instead of starting
    /// the cluster on an empty `objects` directory.
    pub(crate) const STORAGE_FORMAT: u32 = 3;
    /// The format version of `up.json` for a site with compact ports. Earlier releases reject it instead of starting the
    /// cells on other ports.
    pub(crate) const COMPACT_SITE_FORMAT: u32 = 4;

    /// Merges command-line options with the stored settings. Fails if they conflict with an existing cluster.
    pub(crate) fn merge(stored: Option<Self>, port: Option<u16>, orchestrators: Option<u16>) -> Result<Self> {
        if let Some(port) = port
            && stored.as_ref().is_none_or(|stored| !stored.bootstrapped)
        {
            super::port_plan::check_base(port)?;
        }
        let Some(stored) = stored else {
            let fresh = (port.unwrap_or(super::DEFAULT_PORT), orchestrators.unwrap_or(3));
            return Ok(Self {
                format: Self::FORMAT,
                port: fresh.0,
                compact_ports: true,
                orchestrators: fresh.1,
                bootstrapped: false,
                storage: None,
                datasets: Vec::new(),
                kv_servers: 0,
                kv: Vec::new(),
                dark_reads: DarkReads::default(),
                group: None,
                archive_passwords: None,
                storage_profiles: None,
                retention_ms: None,
                cells: None,
            });
        };
        if !(Self::FORMAT..=Self::COMPACT_SITE_FORMAT).contains(&stored.format) {
            bail!("this directory was written by another version of dragnet (format {})", stored.format);
        }
        if !stored.bootstrapped {
            // The cluster does not exist yet, so the stored values can still change.
            let (port, orchestrators) = (port.unwrap_or(stored.port), orchestrators.unwrap_or(stored.orchestrators));
            return Ok(Self { port, orchestrators, ..stored });
        }
        if port.is_some_and(|port| port != stored.port) {
            let port = stored.port;
            return Err(UsageError(format!(
                "the cluster in this directory uses port {port}, which cannot change; omit --port, or start a \
                 second cluster in another directory with --dir"
            ))
            .into());
        }
        match orchestrators {
            Some(fewer) if fewer < stored.orchestrators => Err(UsageError(format!(
                "the cluster in this directory has {} orchestrators, and fewer would have no majority; omit \
                 --orchestrators, or start another cluster with --dir",
                stored.orchestrators
            ))
            .into()),
            Some(orchestrators) => Ok(Self { orchestrators, ..stored }),
            None => Ok(stored),
        }
    }

    /// Replaces each dataset setting that is given and keeps the others. If `clear` is true, removes all datasets
    /// instead.
    #[must_use]
    pub(crate) fn with_datasets(
        self,
        datasets: Vec<String>,
        kv: Vec<String>,
        kv_servers: Option<u16>,
        clear: bool,
    ) -> Self {
        if clear {
            return Self { datasets: Vec::new(), kv: Vec::new(), dark_reads: DarkReads::default(), ..self };
        }
        let or = |given: Vec<String>, stored| if given.is_empty() { stored } else { given };
        Self {
            datasets: or(datasets, self.datasets),
            kv: or(kv, self.kv),
            kv_servers: kv_servers.unwrap_or(self.kv_servers),
            ..self
        }
    }

    /// Replaces the group if one is given. If `clear` is true, removes the group.
    #[must_use]
    pub(crate) fn with_group(self, group: Option<String>, clear: bool) -> Self {
        Self { group: group.or(self.group).filter(|_| !clear), ..self }
    }

    /// Updates the saved path of the archive password file. `given` replaces the path, and `clear` removes it. Fails if
    /// the selected file cannot be loaded.
    pub(crate) fn with_archive_passwords(self, given: Option<PathBuf>, clear: bool) -> Result<Self> {
        let problem = match given {
            Some(_) => "--archive-passwords: failed to load the file",
            None => "failed to load the remembered password file; use --archive-passwords or --no-archive-passwords",
        };
        // Links stay unresolved, because replacing a link is a common way to update a file.
        let given = given.map(std::path::absolute).transpose().context(UsageError(problem.to_owned()))?;
        let archive_passwords = given.or(self.archive_passwords).filter(|_| !clear);
        if let Some(path) = &archive_passwords {
            scan_worker::passwords::read(path).context(UsageError(problem.to_owned()))?;
        }
        Ok(Self { archive_passwords, ..self })
    }

    /// Like [`Settings::with_archive_passwords`], for the file of storage profiles.
    pub(crate) fn with_storage_profiles(self, given: Option<PathBuf>, clear: bool) -> Result<Self> {
        let problem = match given {
            Some(_) => "--storage-profiles: failed to load the file",
            None => "failed to load the remembered storage profiles; use --storage-profiles or --no-storage-profiles",
        };
        let given = given.map(std::path::absolute).transpose().context(UsageError(problem.to_owned()))?;
        let storage_profiles = given.or(self.storage_profiles).filter(|_| !clear);
        if let Some(path) = &storage_profiles {
            store::profiles::Profiles::read(path).context(UsageError(problem.to_owned()))?;
        }
        Ok(Self { storage_profiles, ..self })
    }

    /// Replaces the remembered retention period, if one is `given`. Zero turns retention off.
    pub(crate) fn with_retention(self, given: Option<std::time::Duration>) -> Self {
        let given = given.map(|period| u64::try_from(period.as_millis()).unwrap_or(u64::MAX));
        Self { retention_ms: given.or(self.retention_ms).filter(|ms| *ms > 0), ..self }
    }

    /// Returns the port of each member, or of a site's router.
    pub(crate) fn member_ports(&self) -> Vec<u16> {
        (0..self.orchestrators).map(|member| self.port + member).collect()
    }

    /// Returns the `HOST:PORT` of each member, or of a site's router.
    pub(crate) fn addresses(&self) -> Vec<String> {
        self.member_ports().into_iter().map(|port| format!("127.0.0.1:{port}")).collect()
    }
}

/// The lock on the data directory. The kernel releases it when the process exits, even after a crash.
#[derive(Debug)]
pub(crate) struct Lock {
    _file: File,
}

impl Layout {
    /// Opens the data directory, creating it if necessary.
    pub(crate) fn create(root: &Path) -> Result<Self> {
        let failed = || format!("failed to create {}", root.display());
        fs::DirBuilder::new().recursive(true).mode(0o700).create(root).with_context(failed)?;
        Ok(Self { root: fs::canonicalize(root).with_context(failed)? })
    }

    /// Returns `$XDG_DATA_HOME/dragnet`, or else `~/.local/share/dragnet`.
    pub(crate) fn default_root() -> Result<PathBuf> {
        dirs::data_dir()
    }

    /// Returns `$XDG_CACHE_HOME/dragnet/demo`, or else `~/.cache/dragnet/demo`.
    pub(crate) fn demo_root() -> Result<PathBuf> {
        Ok(dirs::cache_dir()?.join("demo"))
    }

    pub(crate) fn root(&self) -> &Path {
        &self.root
    }

    /// Returns the directory of one cell in a site. It has the same layout as a standalone cluster's directory.
    pub(crate) fn cell(&self, name: &str) -> Self {
        Self { root: self.cells().join(name) }
    }

    pub(crate) fn cells(&self) -> PathBuf {
        self.root.join("cells")
    }

    pub(crate) fn site_file(&self) -> PathBuf {
        self.root.join("site.yaml")
    }

    pub(crate) fn objects(&self) -> PathBuf {
        self.root.join("objects")
    }

    /// Returns the URL of the default object storage.
    pub(crate) fn storage_url(&self) -> Result<String> {
        let url = Url::from_file_path(self.objects()).ok().context("failed to convert the path to a URL")?;
        Ok(url.into())
    }

    /// Returns a member's directory. `member` counts from 1.
    pub(crate) fn orchestrator(&self, member: u16) -> PathBuf {
        self.root.join(format!("orchestrator-{member}"))
    }

    /// Returns a key-value server's directory. `server` counts from 1.
    pub(crate) fn kv_server(&self, server: u16) -> PathBuf {
        self.root.join(super::kv::server_name(server))
    }

    pub(crate) fn ruleset_cache(&self) -> PathBuf {
        self.root.join("worked-out")
    }

    pub(crate) fn topology(&self) -> PathBuf {
        self.root.join("topology.json")
    }

    /// Returns the directory with the keys that encrypt secrets. All members and cells share it.
    pub(crate) fn keyring(&self) -> PathBuf {
        self.root.join("keyring")
    }

    pub(crate) fn metrics(&self) -> PathBuf {
        self.root.join("metrics")
    }

    pub(crate) fn uploads(&self) -> PathBuf {
        self.root.join("uploads")
    }

    pub(crate) fn logs(&self) -> PathBuf {
        self.root.join("logs")
    }

    pub(crate) fn log(&self, process: &str) -> PathBuf {
        self.logs().join(format!("{process}.log"))
    }

    /// Locks the directory. Fails if another `dragnet up` holds the lock. The error includes the holder's process ID.
    pub(crate) fn lock(&self) -> Result<Lock> {
        let path = self.root.join("lock");
        let failed = || format!("failed to open {}", path.display());
        let mut file =
            File::options().read(true).write(true).create(true).truncate(false).open(&path).with_context(failed)?;
        match file.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                let mut holder = String::new();
                // The ID is only for the message, and the holder may not have written it yet.
                let _ = file.read_to_string(&mut holder);
                let holder = holder.trim();
                let pid = if holder.is_empty() { String::new() } else { format!(" with process id {holder}") };
                bail!(
                    "another `dragnet up`{pid} is already running in {}; stop it first, or use a different directory \
                     and port: --dir OTHER --port 7701",
                    self.root.display()
                );
            }
            Err(TryLockError::Error(error)) => {
                return Err(error).with_context(|| format!("failed to lock {}", path.display()));
            }
        }
        let written = file.set_len(0).and_then(|()| writeln!(file, "{}", std::process::id()));
        // The ID only improves a message, and a cluster must be able to start on a full disk.
        if !written.as_ref().is_err_and(is_disk_full) {
            written.with_context(|| format!("failed to write {}", path.display()))?;
        }
        Ok(Lock { _file: file })
    }

    /// Reads the stored settings. Returns `None` for a new directory.
    pub(crate) fn settings(&self) -> Result<Option<Settings>> {
        let path = self.settings_path();
        match fs::read(&path) {
            Ok(text) => {
                let settings = serde_json::from_slice(&text);
                settings.map(Some).with_context(|| format!("{} is corrupt", path.display()))
            }
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error).with_context(|| format!("failed to read {}", path.display())),
        }
    }

    /// Writes the settings atomically, if they have changed.
    pub(crate) fn save(&self, settings: &Settings) -> Result<()> {
        let path = self.settings_path();
        let failed = || format!("failed to write {}", path.display());
        let text = serde_json::to_string_pretty(settings).with_context(failed)?;
        write_if_changed(&path, &text).with_context(failed)
    }

    fn settings_path(&self) -> PathBuf {
        self.root.join("up.json")
    }

    /// Deletes everything except the lock file. The lock must be held.
    pub(crate) fn clear(&self, _lock: &Lock) -> Result<()> {
        let failed = || format!("failed to empty {}", self.root.display());
        for entry in fs::read_dir(&self.root).with_context(failed)? {
            let entry = entry.with_context(failed)?;
            let kind = entry.file_type().with_context(failed)?;
            match entry.file_name() == "lock" {
                true => continue,
                false if kind.is_dir() => fs::remove_dir_all(entry.path()).with_context(failed)?,
                false => fs::remove_file(entry.path()).with_context(failed)?,
            }
        }
        Ok(())
    }
}

/// Atomically replaces a file, through `PATH.next`. Needs no space on the disk if the file already has this text.
pub(super) fn write_if_changed(path: &Path, text: &str) -> io::Result<()> {
    if fs::read(path).is_ok_and(|stored| stored == text.as_bytes()) {
        return Ok(());
    }
    service::fs::write_atomic_via(&path.with_added_extension("next"), path, text.as_bytes())
}

pub(super) fn is_disk_full(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stored(bootstrapped: bool) -> Option<Settings> {
        let (datasets, kv) = (vec!["file:///data/packages".to_owned()], Vec::new());
        Some(Settings {
            format: 1,
            port: 7701,
            compact_ports: false,
            orchestrators: 3,
            bootstrapped,
            storage: None,
            datasets,
            kv_servers: 2,
            kv,
            dark_reads: DarkReads::default(),
            group: None,
            archive_passwords: None,
            storage_profiles: None,
            retention_ms: None,
            cells: None,
        })
    }

    #[test]
    fn ports_are_fixed_at_bootstrap() {
        let fresh = Settings::merge(None, Some(7701), Some(1)).unwrap();
        assert_eq!((fresh.port, fresh.orchestrators, fresh.bootstrapped), (7701, 1, false));
        assert_eq!(fresh.addresses(), ["127.0.0.1:7701"]);

        let later = Settings::merge(stored(true), None, None).unwrap();
        assert_eq!(later.addresses(), ["127.0.0.1:7701", "127.0.0.1:7702", "127.0.0.1:7703"]);
        let error = Settings::merge(stored(true), Some(7601), None).unwrap_err();
        assert!(error.is::<UsageError>() && error.to_string().contains("--dir"));
    }

    #[test]
    fn datasets_persist_until_replaced_or_cleared() {
        let merged = |datasets: &[&str], servers, clear| {
            let datasets = datasets.iter().map(ToString::to_string).collect();
            let settings = stored(true).unwrap().with_datasets(datasets, Vec::new(), servers, clear);
            (settings.datasets, settings.kv_servers)
        };
        assert_eq!(merged(&[], None, false), (vec!["file:///data/packages".to_owned()], 2));
        assert_eq!(merged(&["file:///a"], Some(1), false), (vec!["file:///a".to_owned()], 1));
        assert_eq!(merged(&[], None, true), (Vec::new(), 2));
    }

    #[test]
    fn reads_settings_without_dataset_fields() {
        let stored = r#"{"format":1,"port":7601,"orchestrators":3,"bootstrapped":true}"#;
        let settings: Settings = serde_json::from_str(stored).unwrap();
        assert_eq!((settings.datasets, settings.kv_servers, settings.kv), (Vec::new(), 0, Vec::new()));
    }

    #[test]
    fn settings_can_change_before_bootstrap() {
        let merged = Settings::merge(stored(false), Some(7801), Some(1)).unwrap();
        assert_eq!((merged.port, merged.orchestrators), (7801, 1));
    }

    #[test]
    fn cluster_can_grow_but_not_shrink() {
        let one = Some(Settings { orchestrators: 1, ..stored(true).unwrap() });
        assert_eq!(Settings::merge(one, None, Some(3)).unwrap().orchestrators, 3);
        assert!(Settings::merge(stored(true), None, Some(1)).unwrap_err().to_string().contains("majority"));
    }

    #[test]
    fn lock_error_names_the_holder() {
        let dir = tempfile::tempdir().unwrap();
        let layout = Layout::create(dir.path()).unwrap();
        let lock = layout.lock().unwrap();
        let error = layout.lock().unwrap_err().to_string();
        assert!(error.contains(&format!("process id {}", std::process::id())), "{error}");
        drop(lock);
        layout.lock().unwrap();
    }

    #[test]
    fn settings_round_trip_and_clear_keeps_the_lock() {
        let dir = tempfile::tempdir().unwrap();
        let layout = Layout::create(dir.path()).unwrap();
        let lock = layout.lock().unwrap();
        assert_eq!(layout.settings().unwrap(), None);
        layout.save(&stored(true).unwrap()).unwrap();
        assert_eq!(layout.settings().unwrap(), stored(true));
        fs::create_dir(layout.objects()).unwrap();
        layout.clear(&lock).unwrap();
        let left: Vec<_> = fs::read_dir(dir.path()).unwrap().map(|entry| entry.unwrap().file_name()).collect();
        assert_eq!(left, ["lock"]);
    }
}
