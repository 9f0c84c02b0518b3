//! Follows rulesets of a cluster, with their disabled rules and the tenant's suppressions.

use std::{collections::BTreeMap, sync::Arc};

use anyhow::anyhow;
use clamd::{Rules, Ruleset};
use client::{Cluster, ErrorKind, policy::Policy};
use protocol::v1;
use rules::Disabled;
use scanner::{analysis, compiler::Limits};
use tokio::{task::spawn_blocking, time::Instant};
use types::{DisabledRules, Name};

use super::{UnknownNames, UpdateError};

pub(super) struct ClusterRules<'a> {
    cluster: Box<Cluster>,
    names: &'a [Name],
    unknown_names: UnknownNames,
    policy: Policy,
    loaded: BTreeMap<&'a Name, Loaded>,
}

struct Loaded {
    version: v1::VersionRef,
    disabled: DisabledRules,
    ruleset: Arc<Ruleset>,
}

fn is_denied(error: &client::Error) -> bool {
    matches!(error.kind(), ErrorKind::Unauthenticated | ErrorKind::PermissionDenied)
}

impl From<client::Error> for UpdateError {
    fn from(error: client::Error) -> Self {
        let is_refused = is_denied(&error) || error.kind() == ErrorKind::NotFound;
        if is_refused { Self::Withdraw(error.into()) } else { Self::Keep(error.into()) }
    }
}

impl<'a> ClusterRules<'a> {
    pub(super) fn new(cluster: &Cluster, names: &'a [Name], unknown_names: UnknownNames) -> Self {
        Self {
            cluster: Box::new(cluster.reconnected()),
            names,
            unknown_names,
            policy: Policy::default(),
            loaded: BTreeMap::new(),
        }
    }

    /// Returns the current rules. Downloads only the rulesets that have changed.
    pub(super) async fn current(&mut self) -> Result<Rules, UpdateError> {
        match self.read().await {
            Err(UpdateError::Withdraw(denial)) if denial.downcast_ref::<client::Error>().is_some_and(is_denied) => {
                // The certificate may have been replaced since the connection was opened. The denial stands unless
                // the cluster accepts a new connection.
                *self.cluster = self.cluster.reconnected();
                self.cluster.rulesets().await.map_err(|_| UpdateError::Withdraw(denial))?;
                self.read().await
            }
            result => result,
        }
    }

    async fn read(&mut self) -> Result<Rules, UpdateError> {
        let listed = self.cluster.rulesets().await?;
        let versions: Vec<_> = self.names.iter().map(|name| active_version(&listed, name)).collect::<Result<_, _>>()?;
        self.policy = self.cluster.refresh_policy(&self.policy).await?;
        let policy_read_at = Some((self.policy.now, Instant::now()));
        for (name, version) in self.names.iter().zip(versions) {
            let disabled = self.policy.matcher.policy().disabled_rules(name);
            if self.loaded.get(name).is_none_or(|it| it.version != *version || it.disabled != disabled) {
                let ruleset = self.load(name, version.number, disabled.clone()).await?.into();
                self.loaded.insert(name, Loaded { version: version.clone(), disabled, ruleset });
            }
        }
        if self.loaded.values().all(|it| !it.ruleset.has_rules) {
            return Err(UpdateError::Withdraw(anyhow!(
                "all rules are disabled or private; see `dragnet rules overrides`"
            )));
        }
        let rulesets = self.loaded.values().map(|it| Arc::clone(&it.ruleset)).collect();
        Ok(Rules { rulesets, policy: Arc::clone(&self.policy.matcher), policy_read_at })
    }

    /// Downloads a version, and analyzes it in the sandbox.
    async fn load(&self, name: &Name, version: u32, disabled: DisabledRules) -> Result<Ruleset, UpdateError> {
        let (_, artifact) = self.cluster.read_artifact(name, Some(version)).await?;
        let has_rules = rules::has_enabled_rules(&artifact, &disabled);
        let (unknown_names, label) = (self.unknown_names, format!("{name}@{version}"));
        let analyze = move || -> anyhow::Result<_> {
            artifact.validate()?;
            unknown_names.warn(&label, &artifact, &disabled);
            super::warn_about_datasets(&label, &artifact);
            let disabled = Disabled { to: disabled, ..Disabled::default() };
            Ok(analysis::program(&artifact, None, &disabled, Limits::for_rules(artifact.source_bytes()))?)
        };
        let program = spawn_blocking(analyze).await.unwrap_or_else(|error| Err(error.into()));
        let program = program.map_err(|error| UpdateError::Keep(error.context(format!("failed to analyze {name}"))))?;
        Ok(Ruleset {
            name: name.to_string(),
            version,
            units: self.unknown_names.apply(program.units.encode()),
            owners: program.owners,
            has_rules,
        })
    }
}

fn active_version<'l>(listed: &'l [v1::Ruleset], name: &Name) -> Result<&'l v1::VersionRef, UpdateError> {
    let ruleset = listed.iter().find(|it| it.key.as_ref().is_some_and(|key| key.name == name.as_str()));
    let ruleset = ruleset.ok_or_else(|| UpdateError::Withdraw(client::Error::NoSuchRuleset(name.clone()).into()))?;
    let latest = ruleset.versions.last().filter(|_| ruleset.state() == v1::RulesetState::Active);
    let inactive = || UpdateError::Withdraw(anyhow!("ruleset {name} is paused or retired; see `dragnet rules list`"));
    latest.and_then(|it| it.version.as_ref()).ok_or_else(inactive)
}
