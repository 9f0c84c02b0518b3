//! Records the listed hashes that recent pushes added, and queues their look-ups.
//!
//! The records come from this member's own analysis, and are kept only in memory. A version without one gets jobs at
//! once.

use std::{
    collections::{BTreeSet, VecDeque},
    sync::{Arc, Mutex},
};

use rules::HashList;
use scheduling::{Advance, State};
use tokio::sync::mpsc;
use types::{Digest, FileHash, Lock as _, RulesetArtifact, RulesetKey};

/// Maximum number of waiting look-ups. One for a billion files takes about 32 KB.
const MAX_QUEUED: usize = 1_024;
/// Maximum number of recorded pushes, and of their hashes, which then take 33 MiB.
const MAX_PUSHES: usize = 1_024;
const MAX_HASHES: usize = 1 << 20;

/// The recent pushes that added only listed hashes, and the queue of advances that wait for a look-up.
#[derive(Debug)]
pub struct LookUps {
    queue: mpsc::Sender<Advance>,
    /// Oldest first.
    pushes: Mutex<VecDeque<Push>>,
}

#[derive(Debug)]
struct Push {
    ruleset: RulesetKey,
    /// The digest of the previous version's sources, if there was one.
    from: Option<Digest>,
    to: Digest,
    hashes: Arc<[FileHash]>,
}

impl LookUps {
    /// Returns an instance without records, and the receiver of its requests.
    pub(crate) fn new() -> (Arc<Self>, mpsc::Receiver<Advance>) {
        let (queue, requests) = mpsc::channel(MAX_QUEUED);
        (Arc::new(Self { queue, pushes: Mutex::default() }), requests)
    }

    /// Records a push that is about to be proposed, if it adds only listed hashes. Lexes the added units up to the
    /// first of another kind.
    pub(crate) fn record(&self, state: &State, key: &RulesetKey, to: Digest, artifact: &RulesetArtifact) {
        let ruleset = state.ruleset_id(key).and_then(|id| state.ruleset(id));
        let is_added = |unit: &Digest| ruleset.is_none_or(|it| it.units().binary_search(unit).is_err());
        let added = artifact.units.iter().filter(|unit| is_added(&unit.digest));
        // No result advances to a first version, so a sample is enough to recognize a list.
        let added = added.take(if ruleset.is_some() { usize::MAX } else { 16 });
        let hashes: Option<Vec<_>> = added.map(|unit| HashList::hash_of(artifact, unit)).collect();
        let Some(hashes) = hashes.filter(|hashes| !hashes.is_empty()) else { return };
        let from = ruleset.map(|it| it.current().digest);
        let push = Push { ruleset: key.clone(), from, to, hashes: hashes.into() };
        let mut pushes = self.pushes.locked();
        pushes.push_back(push);
        while pushes.len() > MAX_PUSHES || pushes.iter().map(|it| it.hashes.len()).sum::<usize>() > MAX_HASHES {
            pushes.pop_front();
        }
    }

    /// Returns the hashes that the versions of `advance` add, or `None` if one of them may add another kind of unit.
    pub(crate) fn added_hashes(&self, state: &State, advance: &Advance) -> Option<Vec<Arc<[FileHash]>>> {
        state.unit_delta(advance)?; // the versions are consecutive, and end with the current one
        let (ruleset, pushes) = (state.ruleset(advance.ruleset)?, self.pushes.locked());
        let mut added = Vec::new();
        for (earlier, later) in ruleset.versions.iter().zip(&ruleset.versions[1..]) {
            if later.number > advance.from && later.units_new > 0 {
                let wanted = (&ruleset.key, Some(earlier.digest), later.digest, later.units_new as usize);
                let push = pushes.iter().rfind(|it| (&it.ruleset, it.from, it.to, it.hashes.len()) == wanted)?;
                added.push(Arc::clone(&push.hashes));
            }
        }
        Some(added)
    }

    /// Returns the rulesets with a recorded push.
    pub(crate) fn lists(&self) -> BTreeSet<RulesetKey> {
        self.pushes.locked().iter().map(|push| push.ruleset.clone()).collect()
    }

    /// Queues a look-up if `advance` adds only listed hashes, and returns whether it did.
    pub(super) fn request(&self, state: &State, advance: &Advance) -> bool {
        self.added_hashes(state, advance).is_some() && self.queue.try_send(advance.clone()).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use scheduling::{Command, Priority};
    use types::{CorpusId, CorpusSelection, Engine, RulesetId, RulesetSource, RulesetVersion};

    use super::*;
    use crate::testing::fixtures::{commit, state_with};

    #[test]
    fn look_up_is_requested_only_if_every_push_added_only_hashes() {
        let (mut state, (look_ups, _requests)) = (state_with(&[("red", 1)]), LookUps::new());
        let (corpus, ruleset) = (CorpusId(1), RulesetId(1));
        let [a, b] = ["a", "b"].map(|digit| digit.repeat(64));
        let listed = |hash: &str| format!("rule {hash} {{ condition: hash.sha256(0, filesize) == \"{hash}\" }}\n");
        let (short, comment) = ("rule short { condition: true }\n".to_owned(), "// comment\n".to_owned());
        let mut text = "import \"hash\"\n".to_owned();
        // Versions 2 to 5.
        for (index, addition) in (100..).zip([short, listed(&a), comment, listed(&b)]) {
            text.push_str(&addition);
            let artifact = rules::split(vec![RulesetSource { namespace: "n".to_owned(), text: text.clone() }]);
            let (key, digest) = (state.ruleset(ruleset).unwrap().key.clone(), artifact.digest());
            look_ups.record(&state, &key, digest, &artifact);
            let command = Command::PutRuleset {
                key,
                digest,
                units: artifact.unit_digests(),
                corpora: CorpusSelection::All,
                source_bytes: 1,
                priority: Priority::default(),
                engine: Engine::Libyara,
                conventions: types::Conventions::Dragnet,
                uses_known_bad: false,
                by: None,
            };
            commit(&mut state, index, command);
        }
        let to = RulesetVersion(5);
        let since = |from| Advance { corpus, ruleset, from: RulesetVersion(from), to, segments: Default::default() };
        let [a, b] = [a, b].map(|hash| hash.parse::<FileHash>().unwrap());
        for (from, expected) in [(1, None), (2, Some(vec![a, b])), (3, Some(vec![b]))] {
            let added: Option<Vec<FileHash>> = look_ups.added_hashes(&state, &since(from)).map(|it| it.concat());
            assert_eq!(added, expected);
            assert_eq!(look_ups.request(&state, &since(from)), expected.is_some());
        }
        assert!(LookUps::new().0.added_hashes(&state, &since(2)).is_none(), "another member has no record");
    }
}
