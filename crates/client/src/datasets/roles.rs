//! The consequences of declaring a dataset good or bad, and of withdrawing that.

use futures::future::BoxFuture;
use protocol::v1;
use types::{CorpusSpec, DatasetDeclaration, DatasetRole, Name};

use crate::{Cluster, Result, names::has_name};

/// The ruleset that the leader creates when a dataset is declared bad.
pub const KNOWN_BAD_RULESET: &str = "known-bad";

impl Cluster {
    /// Returns whether [`KNOWN_BAD_RULESET`] is active and hunts in `corpus`.
    pub fn hunts_known_bad<'a>(&'a self, corpus: &'a Name) -> BoxFuture<'a, Result<bool>> {
        Box::pin(async move {
            let hunts = |ruleset: &v1::Ruleset| {
                has_name(ruleset.key.as_ref(), KNOWN_BAD_RULESET)
                    && ruleset.state() == v1::RulesetState::Active
                    && (ruleset.corpora.is_empty() || ruleset.corpora.iter().any(|name| name == corpus.as_str()))
            };
            Ok(self.rulesets().await?.iter().any(hunts))
        })
    }
}

/// Returns a warning for each dataset that was declared good, and no longer is.
pub(crate) fn removed_good_sets(corpus: &Name, before: &CorpusSpec, after: &CorpusSpec) -> Vec<String> {
    let declarations = DatasetDeclaration::join(&before.datasets, &before.dataset_roles);
    let options: Vec<_> = declarations.iter().map(|declaration| format!("--dataset {declaration}")).collect();
    let mut warnings = Vec::new();
    for (name, role) in &before.dataset_roles {
        if *role == DatasetRole::Good && after.dataset_roles.get(name) != Some(role) {
            warnings.push(format!(
                "dataset {name} is no longer declared good, so rules with `not known_good` can match every file that it \
                 lists; to undo this: dragnet corpus set {corpus} {}",
                options.join(" ")
            ));
        }
    }
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spec(declarations: &[&str]) -> CorpusSpec {
        let declarations: Vec<DatasetDeclaration> = declarations.iter().map(|text| text.parse().unwrap()).collect();
        let (datasets, dataset_roles) = DatasetDeclaration::split(&declarations);
        CorpusSpec { datasets, dataset_roles, ..CorpusSpec::default() }
    }

    #[test]
    fn only_the_loss_of_a_good_role_is_a_warning() {
        let before = spec(&["nsrl:good", "packages", "bazaar:bad"]);
        let warnings = |after: &[&str]| removed_good_sets(&"mail".parse().unwrap(), &before, &spec(after));
        let expected = "dataset nsrl is no longer declared good, so rules with `not known_good` can match every file \
                        that it lists; to undo this: dragnet corpus set mail --dataset nsrl:good --dataset packages \
                        --dataset bazaar:bad";
        for after in [&[][..], &["nsrl"], &["nsrl:bad"], &["other:good"]] {
            assert_eq!(warnings(after), [expected], "{after:?}");
        }
        assert_eq!(warnings(&["nsrl:good"]), [""; 0]);
    }
}
