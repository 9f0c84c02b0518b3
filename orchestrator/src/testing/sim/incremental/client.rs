//! A simulated client that changes the corpus's files and sends change events. It also keeps the hunt running and
//! expires the records of deleted files.

use std::{sync::Arc, time::Duration};

use openraft::{Instant as _, async_runtime::AsyncRuntime as _};
use scheduling::{Command, CompactionCommand, Priority, RulesetState, State};
use testkit::Rng;
use types::{CorpusSelection, CorpusSpec, Digest, EventSource, IndexSpec, Lock as _, RulesetKey, Timestamp};

use super::{Bucket, Contents, TENANT, corpus_key, find_corpus};
use crate::{
    leader::{Notice, hints::Changes},
    raft::Instant,
    testing::{
        fixtures::put_destination,
        sim::{cluster::Cluster, runtime::Runtime, tally},
    },
};

/// Number of distinct keys. It is small, so that files are often replaced.
const KEYS: u64 = 40;
const RETENTION_MS: u64 = 4_000;
const NOTIFY_TIMEOUT: Duration = Duration::from_secs(5);
const NOTIFY_ATTEMPTS: u32 = 5;
/// The rules that are pushed last.
const FINAL_VERSION: u64 = 1;

const ACKNOWLEDGED: &str = "an event was acknowledged";
const OUTDATED: &str = "an event arrived after its file had changed again";
pub(super) const EVENTS: &[&str] = &[ACKNOWLEDGED, OUTDATED];

/// Changes files until `end`, and maintains the hunt indefinitely.
pub(in crate::testing::sim) async fn run(
    cluster: Arc<Cluster>,
    bucket: Arc<Bucket>,
    is_gated: bool,
    mut rng: Rng,
    end: Instant,
) {
    for _ in 0..rng.below(KEYS) {
        bucket.0.locked().change(&mut rng);
    }
    loop {
        Runtime::sleep(rng.millis(100, 1_200)).await;
        let is_changing = Instant::now() < end;
        for _ in 0..if is_changing { rng.below(3) } else { 0 } {
            let key = bucket.0.locked().change(&mut rng);
            for _ in 0..rng.pick(&[0, 1, 1, 1, 2]) {
                let delay = if rng.one_in(5) { rng.millis(0, 10_000) } else { rng.millis(0, 100) };
                drop(Runtime::spawn(notify(Arc::clone(&cluster), Arc::clone(&bucket), key.clone(), delay))); // ends by itself
            }
        }
        let mut commands = cluster.with_state(|state| maintain(state, is_gated));
        if is_changing && rng.one_in(40) {
            commands.push(push(rng.next_u64()));
        }
        if !is_changing && cluster.with_state(needs_final_version) {
            commands.push(push(FINAL_VERSION));
        }
        for command in commands {
            cluster.propose(command).await;
        }
    }
}

impl Contents {
    /// Creates, replaces or deletes a file, and returns its key. Occasionally also deletes all catalogs to simulate
    /// data loss.
    fn change(&mut self, rng: &mut Rng) -> Vec<u8> {
        let key = format!("{:02}", rng.below(KEYS)).into_bytes();
        if rng.one_in(4) {
            self.files.remove(&key);
        } else {
            self.versions_created += 1;
            self.files.insert(key.clone(), self.versions_created);
        }
        if rng.one_in(40) {
            self.catalogs.clear();
        }
        key
    }
}

/// Sends a change event after `delay`. Retries on failure, as a real webhook sender would.
async fn notify(cluster: Arc<Cluster>, bucket: Arc<Bucket>, key: Vec<u8>, delay: Duration) {
    let current = || bucket.0.locked().files.get(&key).copied();
    let original = current();
    Runtime::sleep(delay).await;
    let version = current();
    if version != original {
        tally::count(OUTDATED);
    }
    let Some(corpus) = cluster.with_state(|state| state.corpus_id(&corpus_key())) else { return };
    for _ in 0..NOTIFY_ATTEMPTS {
        for handle in cluster.members().into_iter().filter_map(|member| cluster.handle(member)) {
            let changes = Changes { keys: vec![key.clone()], relist: false };
            let answer =
                async { handle.notify(corpus, Notice::Changed { changes, token_expires_at: None }).await?.await };
            if matches!(Runtime::timeout(NOTIFY_TIMEOUT, answer).await, Ok(Ok(Ok(())))) {
                tally::count(ACKNOWLEDGED);
                return cluster.with_state(|state| bucket.0.locked().check_acknowledged(state, &key, version));
            }
        }
        Runtime::sleep(Duration::from_secs(1)).await;
    }
}

fn ruleset_key() -> RulesetKey {
    RulesetKey { tenant: TENANT.parse().unwrap(), name: "rules".parse().unwrap() }
}

/// Returns whether the corpus has a merged segment, and the last rules have not been pushed.
///
/// Most merges wait until files stop changing. Without a later version, hardly any run would scan a merged segment.
pub(super) fn needs_final_version(state: &State) -> bool {
    let Some((_, corpus)) = find_corpus(state) else { return false };
    let has_merged = corpus.segments().any(|(_, segment)| segment.files as usize > super::listing::FILES_PER_SEGMENT);
    let ruleset = state.ruleset_id(&ruleset_key()).and_then(|id| state.ruleset(id));
    has_merged && ruleset.is_some_and(|ruleset| ruleset.current().digest != digest_of(FINAL_VERSION))
}

fn digest_of(version: u64) -> Digest {
    Digest::of(&version.to_le_bytes())
}

fn push(version: u64) -> Command {
    let digest = digest_of(version);
    let (corpora, priority) = (CorpusSelection::All, Priority::Sweep);
    Command::PutRuleset {
        key: ruleset_key(),
        digest,
        units: vec![digest],
        corpora,
        source_bytes: 1,
        priority,
        engine: types::Engine::Libyara,
        conventions: types::Conventions::Dragnet,
        uses_known_bad: false,
        by: None,
    }
}

fn put_corpus(is_gated: bool) -> Command {
    let spec = CorpusSpec {
        url: format!("file:///{TENANT}"),
        max_file_bytes: 1 << 20,
        listing_interval_ms: 12_000,
        events: Some(EventSource::Webhook),
        index: Some(IndexSpec::DEFAULT),
        gating_rulesets: is_gated.then(|| ruleset_key().name).into_iter().collect(),
        ..CorpusSpec::default()
    };
    Command::PutCorpus { key: corpus_key(), spec }
}

/// Returns the commands that keep the simulated hunt running.
///
/// The first commands enable the newest log format, and create the alert destination and then the hunt. Later commands
/// resume the hunt if it is paused, retry abandoned segments, and expire the records of deleted files.
fn maintain(state: &State, is_gated: bool) -> Vec<Command> {
    if state.alerts(&corpus_key().tenant).is_none() {
        return vec![Command::EnableRecovery, put_destination(TENANT)];
    }
    let Some((id, _)) = find_corpus(state) else { return vec![put_corpus(is_gated), push(0)] };
    let ruleset = state.ruleset_id(&ruleset_key()).and_then(|id| state.ruleset(id));
    let mut commands = Vec::new();
    commands.extend(ruleset.is_none_or(|ruleset| ruleset.state != RulesetState::Active).then(|| push(0)));
    let (mut hunts, scope) = state.due_retries(state.now(), 0);
    hunts.retain(|(corpus, _)| *corpus == id);
    commands.extend((!hunts.is_empty()).then_some(Command::Rescan { hunts, scope }));
    if let Some(Command::Compaction(CompactionCommand::Expire { corpora, .. })) =
        state.next_expiry_command(state.now(), RETENTION_MS)
        && corpora.contains(&id)
    {
        let before = Timestamp(state.now().0 - RETENTION_MS);
        commands.push(Command::Compaction(CompactionCommand::Expire { corpora: vec![id], before }));
    }
    commands
}
