//! Invariant: a deleted corpus keeps its segments and findings until it is discarded, and returns with them. The
//! reference model has no deleted corpora.

use types::{Name, RulesetKey};

use crate::{Command, Corpus, Coverage, DeletedCorpus, DeletionCommand, State, invariants::Step};

pub(in crate::tests) fn check(step: &Step<'_>) {
    if let Command::Deletion { key, command: DeletionCommand::Keep { .. } } = step.command
        && let Some(live) = step.before.corpus_id(key).and_then(|id| step.before.corpus(id))
    {
        assert_eq!(step.after.corpus_id(key), None);
        assert_same_results(step.before, step.after, live);
    }
    for deleted in step.before.deleted_corpora() {
        if is_discarded(step, deleted) {
            assert_eq!(step.after.deleted_corpus(&deleted.corpus().key, &deleted.corpus().spec.url), None);
        } else {
            assert_same_results(step.before, step.after, deleted.corpus());
        }
    }
    for deleted in step.after.deleted_corpora() {
        for (name, coverage) in deleted.hunts() {
            let key = RulesetKey { tenant: deleted.corpus().key.tenant.clone(), name: name.clone() };
            let ruleset = step.after.ruleset_id(&key).and_then(|id| step.after.ruleset(id)).expect("it exists");
            assert!(coverage.referenced_versions().all(|version| ruleset.version(version).is_some()));
        }
    }
}

fn is_discarded(step: &Step<'_>, deleted: &DeletedCorpus) -> bool {
    let Command::Deletion { key, command } = step.command else { return false };
    let is_due = match command {
        DeletionCommand::Keep { .. } => false,
        DeletionCommand::Expire => deleted.kept_until() <= step.after.now(),
        DeletionCommand::Discard => true,
    };
    is_due && *key == deleted.corpus().key
}

/// Asserts that `after` has the segments and findings that `corpus` has in `before`, whether it is live or deleted.
fn assert_same_results(before: &State, after: &State, corpus: &Corpus) {
    let is_same = |other: &&Corpus| other.key == corpus.key && other.spec.url == corpus.spec.url;
    let found: Vec<_> = after.stored_corpora().filter(is_same).collect();
    let [later] = found.as_slice() else { panic!("corpus {} is stored {} times", corpus.key, found.len()) };
    assert!(later.segments().eq(corpus.segments()));
    // A query that replaces another one has its name, but a new ID.
    let remaining = after.rulesets().filter(|(id, _)| before.ruleset(*id).is_some());
    for (_, ruleset) in remaining.filter(|(_, ruleset)| ruleset.key.tenant == corpus.key.tenant) {
        let Some(earlier) = coverage(before, corpus, &ruleset.key.name) else { continue };
        let later = coverage(after, corpus, &ruleset.key.name).expect("the hunt is kept");
        let objects = |hunt: &Coverage| Vec::from_iter(hunt.findings().map(|(segment, found)| (segment, found.lease)));
        assert_eq!(objects(later), objects(earlier));
    }
}

fn coverage<'s>(state: &'s State, corpus: &Corpus, ruleset: &Name) -> Option<&'s Coverage> {
    if let Some(deleted) = state.deleted_corpus(&corpus.key, &corpus.spec.url) {
        return deleted.coverage(ruleset);
    }
    let ruleset = RulesetKey { tenant: corpus.key.tenant.clone(), name: ruleset.clone() };
    state.coverage(state.corpus_id(&corpus.key)?, state.ruleset_id(&ruleset)?)
}
