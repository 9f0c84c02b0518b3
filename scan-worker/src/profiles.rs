//! Reloads the worker's storage profiles and their credentials.

use std::{path::PathBuf, sync::Arc, time::Duration};

use store::profiles::{Error, Profiles};
use tokio::{sync::watch, task::spawn_blocking, time::sleep};
use tracing::{error, info};

/// Interval between reads of the file. A change takes effect once 2 consecutive reads agree, because the first may have
/// seen a half-written file.
const RELOAD_INTERVAL: Duration = Duration::from_secs(1);

/// A receiver for the worker's current storage profiles.
pub(crate) type CurrentProfiles = watch::Receiver<Arc<Profiles>>;

/// Reloads the file of profiles and publishes each version.
#[derive(Debug)]
pub(crate) struct Reloader {
    path: Option<PathBuf>,
    current: watch::Sender<Arc<Profiles>>,
    /// The result of the last read.
    last_read: Result<Profiles, Error>,
    /// Whether `last_read` has taken effect.
    is_applied: bool,
}

impl Reloader {
    pub(crate) fn new(path: Option<PathBuf>, profiles: Profiles) -> (Self, CurrentProfiles) {
        log_problems(&profiles);
        let (current, receiver) = watch::channel(Arc::new(profiles.clone()));
        (Self { path, current, last_read: Ok(profiles), is_applied: true }, receiver)
    }

    pub(crate) async fn run(mut self) -> ! {
        while let Some(path) = self.path.clone() {
            sleep(RELOAD_INTERVAL).await;
            // The task fails only if the runtime is shutting down.
            if let Ok(read) = spawn_blocking(move || Profiles::read(&path)).await {
                self.observe(read);
            }
        }
        std::future::pending().await
    }

    fn observe(&mut self, read: Result<Profiles, Error>) {
        if read != self.last_read {
            (self.last_read, self.is_applied) = (read, false);
        } else if !self.is_applied {
            self.is_applied = true;
            self.apply(read);
        }
    }

    fn apply(&self, read: Result<Profiles, Error>) {
        let profiles = match read {
            Ok(profiles) => {
                info!("storage profiles reloaded");
                log_problems(&profiles);
                profiles
            }
            Err(error) => {
                error!(%error, "failed to reload storage profiles; denying their prefixes until it is repaired");
                self.current.borrow().suspended()
            }
        };
        self.current.send_replace(Arc::new(profiles));
    }
}

fn log_problems(profiles: &Profiles) {
    profiles.problems().for_each(|reason| error!(%reason, "failed to read the credentials of a storage profile"));
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use store::profiles::Denied;
    use types::Tenant;

    use super::*;

    #[test]
    fn invalid_file_suspends_profiles_until_it_is_repaired() {
        let parse = |text: &str| Profiles::parse(text, Path::new("/"), &[]);
        let valid = "profiles: [{prefix: 's3://a', tenants: [default], region: eu-west-1, worker_identity: true}]";
        let (mut reloader, current) = Reloader::new(None, parse(valid).unwrap());
        let has_profile = |url: &str| current.borrow().select(&Tenant::default(), url).map(|found| found.is_some());

        for text in ["profiles: []", "", valid, valid] {
            reloader.observe(parse(text));
            assert_eq!(has_profile("s3://a"), Ok(true), "a half-written file has no effect");
        }

        (0..2).for_each(|_| reloader.observe(parse("profiles: [")));
        assert!(matches!(has_profile("s3://a"), Err(Denied::Unusable { .. })));
        assert_eq!(has_profile("s3://b"), Ok(false));

        (0..2).for_each(|_| reloader.observe(parse(valid)));
        assert_eq!(has_profile("s3://a"), Ok(true));
    }
}
