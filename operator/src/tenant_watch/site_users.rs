//! Triggers a reconcile of the resources whose Site was created, changed or deleted.
//!
//! Changes are detected by polling the Site cache, so the triggered reconcile is sure to see them. A separate watch
//! could fire before the cache is updated.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use crd::SiteRef;
use futures::{Stream, StreamExt as _, stream};
use kube::{Resource, ResourceExt as _, runtime::reflector::ObjectRef};
use types::Lock as _;

use super::SiteKey;
use crate::runtime::{Context, Key};

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// A Site's UID and generation. Both are `None` if the Site does not exist.
type Version = (Option<String>, Option<i64>);

/// Tracks which Site each resource refers to, for one resource kind. Each entry also holds the last seen UID and
/// generation of the Site.
#[derive(Default)]
pub(crate) struct SiteUsers(Mutex<BTreeMap<Key, (SiteKey, Version)>>);

impl SiteUsers {
    /// Records which Site a resource refers to. A reconcile must call this before it reads the Site.
    pub(crate) fn record(&self, ctx: &Context, resource: &Key, reference: Option<&SiteRef>) {
        let Some(site) = reference.map(|reference| SiteKey::new(reference, &resource.0)) else {
            return self.remove(resource);
        };
        let version = version(ctx, &site);
        self.0.locked().insert(resource.clone(), (site, version));
    }

    pub(crate) fn remove(&self, resource: &Key) {
        self.0.locked().remove(resource);
    }

    /// Yields each resource once for every change of its Site.
    pub(crate) fn triggers<K>(self: Arc<Self>, ctx: Arc<Context>) -> impl Stream<Item = ObjectRef<K>> + Send + 'static
    where
        K: Resource<DynamicType = ()> + 'static,
    {
        let ticks = stream::repeat(()).then(|()| tokio::time::sleep(POLL_INTERVAL));
        let outdated = ticks.flat_map(move |()| stream::iter(self.take_outdated(|site| version(&ctx, site))));
        outdated.map(|(namespace, name)| ObjectRef::new(&name).within(&namespace))
    }

    fn take_outdated(&self, current: impl Fn(&SiteKey) -> Version) -> Vec<Key> {
        let mut users = self.0.locked();
        let outdated = users.iter_mut().filter_map(|(resource, (site, seen))| {
            let before = std::mem::replace(seen, current(site));
            (before != *seen).then(|| resource.clone())
        });
        outdated.collect()
    }
}

fn version(ctx: &Context, site: &SiteKey) -> Version {
    ctx.sites.get(&site.namespace, &site.name).map(|site| (site.uid(), site.meta().generation)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_change_of_a_site_triggers_its_users_once() {
        let user = |name: &str| ("red".to_owned(), name.to_owned());
        let of = |site: &str| (SiteKey { namespace: "shared".to_owned(), name: site.to_owned() }, Version::default());
        let users = SiteUsers(Mutex::new([(user("x"), of("main")), (user("y"), of("other"))].into()));
        let created = (Some("1".to_owned()), Some(1));
        let edited = (Some("1".to_owned()), Some(2));
        for version in [created, edited, Version::default()] {
            let current = |site: &SiteKey| if site.name == "main" { version.clone() } else { Version::default() };
            assert_eq!(users.take_outdated(current), [user("x")]);
            assert_eq!(users.take_outdated(current), []);
        }
    }
}
