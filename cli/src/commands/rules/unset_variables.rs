//! Warns about the dataset variables that pushed rules use, and that nothing sets.

use client::{Cluster, datasets::unset_warning, names::key_name, text::error_chain};
use protocol::v1;
use types::{Name, RulesetArtifact};

use crate::{render::one_line, report::notify};

/// Prints and returns a warning for each variable. `selected` has the ruleset's corpora, or is empty for all.
///
/// A failure to check is only reported, because the push has succeeded.
pub(super) async fn warn(cluster: &Cluster, name: &Name, selected: &[Name], artifact: &RulesetArtifact) -> Vec<String> {
    let variables = rules::dataset_variables(&artifact.sources);
    if variables.is_empty() {
        return Vec::new();
    }
    let mut corpora = match cluster.corpora().await {
        Ok(corpora) => corpora,
        Err(error) => {
            notify(format!("warning: failed to check the corpora's datasets: {}", one_line(&error_chain(&error))));
            return Vec::new();
        }
    };
    corpora.retain(|corpus| selected.is_empty() || selected.iter().any(|name| name.as_str() == name_of(corpus)));
    let mut warnings = Vec::new();
    for variable in variables {
        let lacking: Vec<_> = corpora.iter().filter(|corpus| is_unset(corpus, variable.name())).map(name_of).collect();
        if !lacking.is_empty() {
            let warning = unset_warning(variable.name(), &[name.to_string()], &lacking);
            notify(format!("warning: {}", one_line(&warning)));
            warnings.push(warning);
        }
    }
    warnings
}

fn name_of(corpus: &v1::Corpus) -> &str {
    key_name(corpus.key.as_ref())
}

fn is_unset(corpus: &v1::Corpus, variable: &str) -> bool {
    corpus.dataset_state.iter().flat_map(|state| &state.unset_variables).any(|unset| unset.variable == variable)
}
