//! Opens a corpus by its URL.

use std::{
    collections::BTreeMap,
    path::PathBuf,
    sync::{Arc, Mutex},
    time::Duration,
};

use corpus::Source;
use download::{Downloader, TempSpace};
use store::{Store, profiles::Profile};
use tokio::time::Instant;
use types::{Lock as _, Tenant};

use super::{Bucket, Error, Origin};
use crate::{job::Corpus, profiles::CurrentProfiles, stall};

/// Time after which an unused bucket is closed when another is opened. Only a worker that lists a corpus learns of its
/// removal.
const MAX_IDLE: Duration = Duration::from_hours(1);

#[derive(Debug)]
struct OpenBucket {
    downloader: Downloader,
    /// The storage profile that the bucket was opened with.
    profile: Option<Profile>,
    used_at: Instant,
}

/// Cache of open buckets by URL, so that jobs share connections.
#[derive(Debug)]
pub struct Buckets {
    downloaders: Mutex<BTreeMap<String, OpenBucket>>,
    profiles: CurrentProfiles,
    /// Whether directory corpora are rejected.
    buckets_only: bool,
    excluded_dirs: Vec<PathBuf>,
    temp_space: Arc<TempSpace>,
}

impl Buckets {
    pub fn new(buckets_only: bool, profiles: CurrentProfiles) -> Self {
        Self {
            downloaders: Mutex::default(),
            profiles,
            buckets_only,
            excluded_dirs: Vec::new(),
            temp_space: Arc::default(),
        }
    }

    /// Refuses the corpora in `excluded_dirs`, so that files that were listed before the exclusion are not read either.
    #[must_use]
    pub fn with_excluded_dirs(self, excluded_dirs: Vec<PathBuf>) -> Self {
        Self { excluded_dirs, ..self }
    }

    /// Sets the space for containers that exceed the size limit for files.
    #[must_use]
    pub fn with_temp_space(self, temp_space: TempSpace) -> Self {
        Self { temp_space: Arc::new(temp_space), ..self }
    }

    pub fn temp_space(&self) -> &TempSpace {
        &self.temp_space
    }

    /// Closes a bucket's connections once the jobs that use the bucket have ended. The bucket is reopened on demand.
    pub fn release(&self, url: &str) {
        self.downloaders.locked().remove(url);
    }

    /// Like [`Self::open`], on a blocking thread. The current job's later accesses to directories count for this corpus.
    pub(crate) async fn open_corpus(self: &Arc<Self>, corpus: &Corpus) -> Result<Origin, Error> {
        let tenant = corpus.key.tenant.clone();
        let url = corpus.url.clone();
        let approved = corpus.approved_urls.clone();
        stall::open_corpus(&tenant, &url);
        let buckets = Arc::clone(self);
        let origin = stall::blocking(move || buckets.open(&tenant, &url, &approved)).await??;
        Ok(origin.exclude_backups(&corpus.backup_urls))
    }

    /// Opens a corpus's directory or bucket. Blocks, and must be called within a Tokio runtime.
    ///
    /// A directory must resolve to a path within each `approved` location. Buckets have no symlinks, so the leader's
    /// check of the URL is sufficient. The current storage profiles must allow `tenant`, even if the bucket is cached.
    pub fn open(&self, tenant: &Tenant, url: &str, approved: &[String]) -> Result<Origin, Error> {
        let profiles = Arc::clone(&self.profiles.borrow());
        if !Bucket::is_url(url) {
            if self.buckets_only {
                return Err(Error::BucketsOnly);
            }
            let source = Source::open_within(url, approved)?.exclude_dirs(profiles.credential_dirs());
            source.clone().exclude_dirs(self.excluded_dirs.clone()).check_root()?;
            return Ok(Origin::Directory(source));
        }
        let profile = profiles.select(tenant, url)?;
        let mut downloaders = self.downloaders.locked();
        let downloader = match downloaders.get_mut(url) {
            Some(open) if open.profile.as_ref() == profile => {
                open.used_at = Instant::now();
                open.downloader.clone()
            }
            Some(_) | None => {
                let store = profile.map_or_else(|| Store::open(url), |profile| profile.open(url))?;
                let downloader = Downloader::new(store);
                downloaders.retain(|_, open| open.used_at.elapsed() < MAX_IDLE);
                let open =
                    OpenBucket { downloader: downloader.clone(), profile: profile.cloned(), used_at: Instant::now() };
                downloaders.insert(url.to_owned(), open);
                downloader
            }
        };
        let mut bucket = Bucket::new(downloader);
        bucket.temp_space = Arc::clone(&self.temp_space);
        Ok(Origin::Bucket(bucket))
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use store::profiles::Profiles;
    use tokio::sync::watch;

    use super::*;

    #[test]
    fn directory_urls_are_never_treated_as_buckets() {
        let buckets = Buckets::new(true, watch::channel(Arc::default()).1);
        for url in ["file:///x", "FILE:///x", " file:///x", "fi\tle:///x", "file:/x", "/x"] {
            assert!(matches!(buckets.open(&Tenant::default(), url, &[]), Err(Error::BucketsOnly)), "{url:?}");
        }
    }

    #[test]
    fn corpus_in_an_excluded_directory_cannot_be_opened_for_reading() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir_all(dir.path().join("secret/below")).unwrap();
        let buckets =
            Buckets::new(false, watch::channel(Arc::default()).1).with_excluded_dirs(vec![dir.path().join("secret")]);
        let open =
            |path: &str| buckets.open(&Tenant::default(), &format!("file://{}/{path}", dir.path().display()), &[]);
        assert!(matches!(open("secret/below"), Err(Error::Directory(corpus::Error::InsideExcluded { .. }))));
        assert!(matches!(open("secret"), Err(Error::Directory(corpus::Error::OwnState { .. }))));
        open("").unwrap();
    }

    #[test]
    fn credentials_of_profiles_are_not_listed() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join("keys")).unwrap();
        for name in ["keys/GOOGLE_SERVICE_ACCOUNT_KEY", "sample"] {
            fs::write(dir.path().join(name), "content").unwrap();
        }
        let text = "profiles: [{prefix: 'gs://a', tenants: [], credentials_dir: keys}]";
        let (_, profiles) = watch::channel(Arc::new(Profiles::parse(text, dir.path(), &[]).unwrap()));
        let url = format!("file://{}", dir.path().display());
        let origin = Buckets::new(false, profiles).open(&Tenant::default(), &url, &[]).unwrap();
        let keys: Vec<_> = origin.exclude(Vec::new(), "").list().map(|entry| entry.key).collect();
        assert_eq!(keys, [b"sample"]);
    }
}
