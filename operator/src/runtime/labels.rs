//! Labels of the objects that the operator creates.

use std::collections::BTreeMap;

use crd::Kind;

pub const NAME: &str = "app.kubernetes.io/name";
pub const COMPONENT: &str = "app.kubernetes.io/component";
pub const INSTANCE: &str = "app.kubernetes.io/instance";
pub const MANAGED_BY: &str = "app.kubernetes.io/managed-by";
pub const PART_OF: &str = "app.kubernetes.io/part-of";
pub const MANAGER: &str = "dragnet-operator";

/// The component that an object belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Component {
    Orchestrator,
    ScanWorker,
    KvServer,
    DatasetBuild,
    Router,
    SiteController,
    /// The web server of an Orchestrator.
    Web,
    SiteWeb,
}

impl Component {
    pub const ALL: [Self; 8] = [
        Self::Orchestrator,
        Self::ScanWorker,
        Self::KvServer,
        Self::DatasetBuild,
        Self::Router,
        Self::SiteController,
        Self::Web,
        Self::SiteWeb,
    ];

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Orchestrator => "orchestrator",
            Self::ScanWorker => "scan-worker",
            Self::KvServer => "kv-server",
            Self::DatasetBuild => "dataset-build",
            Self::Router => "router",
            Self::SiteController => "site-controller",
            Self::Web => "web",
            Self::SiteWeb => "site-web",
        }
    }

    /// Returns the kind of resource that owns this component.
    pub fn kind(self) -> Kind {
        match self {
            Self::Orchestrator | Self::Web => Kind::Orchestrator,
            Self::ScanWorker => Kind::ScanWorker,
            Self::KvServer | Self::DatasetBuild => Kind::BatchDataset,
            Self::Router | Self::SiteController | Self::SiteWeb => Kind::Site,
        }
    }

    /// Returns the names of the containers and init containers that the operator puts in this component's pods.
    pub fn containers(self) -> &'static [&'static str] {
        match self {
            Self::Orchestrator => &["orchestrator"],
            Self::ScanWorker => &["scan-worker"],
            Self::KvServer => &["kv-server"],
            Self::DatasetBuild => &["build", "fetch"],
            Self::Router => &["router"],
            Self::SiteController => &["controller"],
            Self::Web | Self::SiteWeb => &["web"],
        }
    }

    fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|component| component.as_str() == name)
    }
}

/// Returns all labels of an object.
pub fn labels(component: Component, instance: &str) -> BTreeMap<String, String> {
    let mut labels = selector(component, instance);
    labels.insert(MANAGED_BY.to_owned(), MANAGER.to_owned());
    labels.insert(PART_OF.to_owned(), "dragnet".to_owned());
    labels
}

/// Returns the selector labels, which must never change.
pub fn selector(component: Component, instance: &str) -> BTreeMap<String, String> {
    [(NAME, "dragnet"), (COMPONENT, component.as_str()), (INSTANCE, instance)]
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .into()
}

/// Returns the selector as a query string: `a=b,c=d`.
pub fn selector_text(component: Component, instance: &str) -> String {
    let pairs: Vec<String> =
        selector(component, instance).into_iter().map(|(key, value)| format!("{key}={value}")).collect();
    pairs.join(",")
}

/// Returns the kind and name of the resource that owns an object with these labels.
pub fn owner(labels: &BTreeMap<String, String>) -> Option<(Kind, &str)> {
    Some((component(labels)?.kind(), labels.get(INSTANCE)?))
}

/// Returns the component of an object with these labels.
pub fn component(labels: &BTreeMap<String, String>) -> Option<Component> {
    Component::from_name(labels.get(COMPONENT)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_identify_the_owner() {
        let labels = labels(Component::KvServer, "packages");
        assert_eq!(owner(&labels), Some((Kind::BatchDataset, "packages")));
        assert_eq!(owner(&BTreeMap::new()), None);
    }
}
