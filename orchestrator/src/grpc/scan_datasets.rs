//! Chooses the datasets for an upload, and names the variables that had their defaults in on-demand scans and rule tests.

use std::collections::BTreeSet;

use protocol::v1;
use scheduling::{Ruleset, State};
use types::{CorpusSpec, DatasetRoles, Digest, Name, RulesetArtifact, RulesetId, Tenant};
use verdicts::ReadError;

use super::datasets::unset_variables;
use crate::{maintenance::dataset_checks::Variables, node::Node};

/// Maximum number of datasets for an upload: those of 4 corpora that share none. Each finding repeats their values.
const MAX_UPLOAD_DATASETS: usize = 64;

/// The datasets in which a file is looked up.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct ScanDatasets {
    names: Vec<Name>,
    roles: DatasetRoles,
}

impl ScanDatasets {
    /// Returns the datasets of all corpora that one of the `targets` selects, because an upload is in none of them.
    pub(super) fn for_upload(state: &State, targets: &[v1::ScanTarget]) -> Self {
        let rulesets: Vec<_> =
            targets.iter().filter_map(|target| state.ruleset(RulesetId(target.ruleset_id))).collect();
        let corpora = state.corpora().map(|(_, corpus)| corpus);
        let selected = corpora.filter(|corpus| rulesets.iter().any(|ruleset| selects(ruleset, &corpus.key)));
        Self::combine(selected.map(|corpus| &corpus.spec))
    }

    /// Keeps the order of the datasets. If corpora disagree on a role, `bad` takes precedence, and then `good`.
    fn combine<'s>(specs: impl Iterator<Item = &'s CorpusSpec>) -> Self {
        let mut all = Self::default();
        let mut seen = BTreeSet::new();
        for spec in specs {
            all.names.extend(spec.datasets.iter().filter(|name| seen.insert(*name)).cloned());
            for (name, role) in &spec.dataset_roles {
                let kept = all.roles.entry(name.clone()).or_insert(*role);
                *kept = (*kept).max(*role);
            }
        }
        if all.names.len() > MAX_UPLOAD_DATASETS {
            all.names.sort_by_key(|name| !all.roles.contains_key(name));
            all.names.truncate(MAX_UPLOAD_DATASETS);
            all.roles.retain(|name, _| all.names.contains(name));
        }
        all
    }

    fn of_corpus(state: &State, tenant: &Tenant, name: &str) -> Self {
        let corpora = state.corpora().map(|(_, corpus)| corpus);
        let named = corpora.filter(|corpus| corpus.key.tenant == *tenant && corpus.key.name.as_str() == name);
        Self::combine(named.map(|corpus| &corpus.spec))
    }

    pub(super) fn add_to(&self, order: &mut v1::ScanFileOrder) {
        order.datasets = self.names.iter().map(ToString::to_string).collect();
        order.dataset_roles = v1::DatasetRoles::if_any(&self.roles);
    }

    fn unset(&self, node: &Node, tenant: &Tenant, used: &Variables) -> Vec<String> {
        unset_variables(node, tenant, &self.names, &self.roles, used).iter().map(ToString::to_string).collect()
    }
}

fn selects(ruleset: &Ruleset, corpus: &types::CorpusKey) -> bool {
    ruleset.key.tenant == corpus.tenant && ruleset.corpora.contains(&corpus.name)
}

/// Sets the datasets and the unset variables in a worker's `response`. `upload` is `None` for a stored file, and `rules`
/// are the digests of the ruleset versions that ran.
pub(super) async fn describe_scan(
    node: &Node,
    tenant: &Tenant,
    upload: Option<ScanDatasets>,
    rules: &[Digest],
    response: &mut v1::ScanFileResponse,
) -> Result<(), ReadError> {
    let datasets = match upload {
        // Workers of releases up to 0.7 look up no uploads.
        Some(_) if response.datasets.is_empty() => ScanDatasets::default(),
        Some(datasets) => datasets,
        None => node.replica.view.read(|state| ScanDatasets::of_corpus(state, tenant, &response.corpus)),
    };
    let mut used = Variables::new();
    for digest in rules {
        used.extend(node.dataset_checks.variables.read(&node.storage.store, *digest).await?.into_iter().flatten());
    }
    response.datasets = datasets.names.iter().map(ToString::to_string).collect();
    response.unset_variables = datasets.unset(node, tenant, &used);
    Ok(())
}

/// Sets the unset variables of each corpus that a test of `draft` has covered.
pub(super) fn describe_test(
    node: &Node,
    tenant: &Tenant,
    draft: &RulesetArtifact,
    response: &mut v1::TestRulesResponse,
) {
    let used = rules::dataset_variables(&draft.sources);
    if used.is_empty() {
        return;
    }
    let (_, state) = node.replica.view.clone_state();
    let mut corpora: BTreeSet<&str> = response.samples.iter().map(|sample| sample.corpus.as_str()).collect();
    corpora.extend(response.chosen.iter().map(|file| file.corpus.as_str()).filter(|name| !name.is_empty()));
    if let Some(comparison) = &response.comparison
        && let Some((_, deployed)) = state
            .rulesets()
            .find(|(_, ruleset)| ruleset.key.tenant == *tenant && ruleset.key.name.as_str() == comparison.ruleset)
    {
        let keys = state.corpora().map(|(_, corpus)| &corpus.key);
        corpora.extend(keys.filter(|key| selects(deployed, key)).map(|key| key.name.as_str()));
    }
    let mut unset = Vec::new();
    for corpus in corpora {
        let variables = ScanDatasets::of_corpus(&state, tenant, corpus).unset(node, tenant, &used);
        if !variables.is_empty() {
            unset.push(v1::UnsetInCorpus { corpus: corpus.to_owned(), variables });
        }
    }
    response.unset_variables = unset;
}

#[cfg(test)]
mod tests {
    use types::DatasetDeclaration;

    use super::*;

    /// Combines corpora with these declarations, and returns the result in the same form.
    fn combined(corpora: &[&str]) -> Vec<String> {
        let spec = |text: &&str| {
            let declarations: Vec<_> = text.split(' ').map(|word| word.parse().unwrap()).collect();
            let (datasets, dataset_roles) = DatasetDeclaration::split(&declarations);
            CorpusSpec { datasets, dataset_roles, ..CorpusSpec::new(String::new()) }
        };
        let specs: Vec<_> = corpora.iter().map(spec).collect();
        let ScanDatasets { names, roles } = ScanDatasets::combine(specs.iter());
        DatasetDeclaration::join(&names, &roles).iter().map(ToString::to_string).collect()
    }

    #[test]
    fn upload_gets_each_dataset_once_with_its_strictest_role() {
        assert_eq!(combined(&["c b:bad a", "a:good b:good d"]), ["c", "b:bad", "a:good", "d"]);
    }

    #[test]
    fn declared_sets_are_kept_beyond_the_limit() {
        let plain: Vec<_> = (0..MAX_UPLOAD_DATASETS).map(|number| format!("plain-{number}")).collect();
        let all = combined(&[&plain.join(" "), "listed:bad"]);
        assert_eq!((all.len(), all[0].as_str()), (MAX_UPLOAD_DATASETS, "listed:bad"));
    }
}
