//! Describes the changes to queries for the audit log.

use scheduling::{ExistingMatches, QueryChange, QueryCommand, State};
use types::CorpusSelection;

pub(super) fn describe(state: &State, QueryCommand { key, change }: &QueryCommand) -> String {
    match change {
        QueryChange::Start { query, .. } => {
            let verb = match state.query(key) {
                Some((_, ruleset, _)) if query.repeats(ruleset) => return "refreshed".to_owned(),
                Some(_) => "replaced",
                None => "created",
            };
            let corpora = match &query.corpora {
                CorpusSelection::All => "all".to_owned(),
                CorpusSelection::Named(names) => names.iter().map(ToString::to_string).collect::<Vec<_>>().join(", "),
            };
            format!("{verb}; rules {}; engine {}; corpora {corpora}", query.rules, query.engine)
        }
        QueryChange::Refresh => "refreshed".to_owned(),
        QueryChange::Cancel => "cancelled".to_owned(),
        QueryChange::Deploy { existing: ExistingMatches::Alert, .. } => "existing matches alert".to_owned(),
        QueryChange::Deploy { existing: ExistingMatches::Quiet { .. }, .. } => {
            "existing matches do not alert".to_owned()
        }
        QueryChange::Delete => "deleted".to_owned(),
        QueryChange::Expire => "expired".to_owned(),
        QueryChange::Finish { .. } => String::new(),
    }
}
