//! Tests what a draft loses, by running its changed rules on their current findings and on the samples that they name.
//!
//! ```text
//! plan: the rules that differ ──► cases: their findings ──┐
//!                └──────────────► samples ────────────────┴──► a worker ──► decide ──► report ──► strings
//! ```
//!
//! Drafts, rollbacks and feed updates all use this. It stores nothing, and reads no files but those.

mod cases;
mod decide;
mod plan;
mod report;
mod samples;
mod strings;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use findings::Matcher;
use protocol::v1;
use store::Store;
use tokio::{sync::Semaphore, time::Instant};
use tonic::Status;
use types::{FileHash, Name, RulesetArtifact, RulesetKey, RulesetVersion, Tenant};

pub(crate) use self::samples::{Located, MAX_PLACES};
use self::{
    cases::{Case, Collected},
    plan::Plan,
    report::Report,
    samples::Sample,
};
use super::files::{FileId, FileScanner, Job, Scans};
use crate::{
    cluster::Replica,
    leader::on_demand::Dispatcher,
    low_priority::{decoding, run_blocking},
};

/// Minimum time for reading the findings and scanning their files.
pub(crate) const MIN_TIME_LIMIT: Duration = Duration::from_secs(30);
const READ_TIMEOUT: Duration = Duration::from_secs(20);
/// Limits the leader's memory use, because each comparison can hold about 100 MB of findings and results.
static RUNNING: Semaphore = Semaphore::const_new(4);

/// The leader's components that a comparison uses.
#[derive(Clone, Copy)]
pub(crate) struct Context<'a> {
    pub(crate) dispatcher: &'a Dispatcher,
    pub(crate) store: &'a Store,
    pub(crate) replica: &'a Replica,
}

/// A comparison whose rules are known.
pub(crate) struct Comparison<'a> {
    context: Context<'a>,
    tenant: &'a Tenant,
    /// The ruleset and the version that the draft would replace.
    deployed: Option<(&'a RulesetKey, RulesetVersion)>,
    matcher: Arc<Matcher>,
    plan: Plan,
    gaps: Vec<String>,
}

/// Compares a feed's update with the ruleset's current version. Only samples that this version matches count.
///
/// An error is transient. A limit or an older worker makes the result unknown instead.
pub(crate) async fn compare_update(
    dispatcher: &Dispatcher,
    store: &Store,
    replica: &Replica,
    key: &RulesetKey,
    update: &RulesetArtifact,
) -> Result<v1::DraftComparison, Status> {
    if replica.view.read(|state| state.ruleset_id(key).is_none()) {
        return Ok(v1::DraftComparison { ruleset: key.name.to_string(), ..Default::default() });
    }
    let context = Context { dispatcher, store, replica };
    let comparison = Box::pin(Comparison::new(context, &key.tenant, Some(key), update)).await?;
    let known_good = replica.view.read(|state| state.feed(key)?.spec.known_good.clone());
    Box::pin(comparison.with_known_good(known_good).run(None, MIN_TIME_LIMIT)).await
}

impl<'a> Comparison<'a> {
    /// Finds the rules in which `draft` differs from the ruleset `against`. Without one, all rules count as added.
    pub(crate) async fn new(
        context: Context<'a>,
        tenant: &'a Tenant,
        against: Option<&'a RulesetKey>,
        draft: &RulesetArtifact,
    ) -> Result<Self, Status> {
        let view = &context.replica.view;
        let policy = view.read(|state| state.policy(tenant).cloned()).unwrap_or_default();
        let matcher = Arc::new(Matcher::new(policy, view.time()));
        let mut comparison = Self { context, tenant, deployed: None, matcher, plan: Plan::default(), gaps: Vec::new() };
        let Some(key) = against else {
            comparison.plan = run_blocking(|| Plan::new(None, draft, "", &comparison.matcher));
            return Ok(comparison);
        };
        let current = view.read(|state| {
            let ruleset = state.ruleset(state.ruleset_id(key)?)?;
            let is_same = ruleset.units().iter().eq(draft.units.iter().map(|unit| &unit.digest));
            Some((ruleset.current().number, ruleset.current().digest, is_same))
        });
        let (version, digest, is_same) =
            current.ok_or_else(|| Status::not_found(format!("there is no ruleset {}", key.name)))?;
        comparison.deployed = Some((key, version));
        if is_same {
            return Ok(comparison);
        }
        match read_version(context.store, &store::keys::ruleset(&digest)).await? {
            Some(deployed) => {
                let name = key.name.as_str();
                comparison.plan = run_blocking(|| Plan::new(Some(&deployed), draft, name, &comparison.matcher));
            }
            None => comparison.gaps.push(format!("the sources of version {version} are missing or damaged")),
        }
        Ok(comparison)
    }

    /// Makes the findings in a corpus of harmless files count as false positives while their state is new.
    pub(crate) fn with_known_good(mut self, corpus: Option<Name>) -> Self {
        self.plan.known_good = corpus;
        self
    }

    /// Returns the distinct hashes by which the rules name samples.
    pub(crate) fn sample_hashes(&self) -> Vec<FileHash> {
        samples::hashes(&self.plan)
    }

    /// Scans the findings and samples. `located` has the places of the [samples](Self::sample_hashes). Without it, only
    /// the samples that have a finding of their rule count.
    pub(crate) async fn run(
        self,
        located: Option<Located>,
        time_limit: Duration,
    ) -> Result<v1::DraftComparison, Status> {
        let Self { context, tenant, deployed, matcher, plan, gaps } = self;
        // The semaphore is never closed.
        let _permit = if plan.replaces_rules() { RUNNING.acquire().await.ok() } else { None };
        let deadline = Instant::now() + time_limit;
        let plan = Arc::new(plan);
        let (_, state) = context.replica.view.clone_state();
        let mut scanner = FileScanner::new(context.dispatcher, context.store, &state, tenant);
        let disabled = deployed.map(|(key, _)| state.disabled_rules(key)).unwrap_or_default();
        let collected = match deployed {
            Some(deployed) => Box::pin(cases::collect(context.store, state, deployed, &plan, &matcher, deadline)).await,
            None => Collected::default(),
        };

        let mut report = Report::new(&plan, gaps);
        let samples = match &located {
            Some(located) => samples::among_located(&plan, located, &mut report),
            None => samples::among_findings(&plan, &collected.cases),
        };
        let mut scans = Scans::default();
        let stand_ins = stand_ins(&plan, &collected.cases);
        if let Some(rules) = &plan.excerpt {
            let mut job = Job::new(rules, deadline)?;
            job.disabled = disabled;
            let first = stand_ins.iter().flatten().copied().chain(samples.iter().map(Sample::first_file));
            scanner.scan(&job, Vec::from_iter(first), &mut scans).await?;
            let mut copies = unanswered(&collected.cases, &stand_ins, &scans);
            copies.extend(samples.iter().flat_map(|sample| sample.further_files(&plan, &scans)));
            scanner.scan(&job, copies, &mut scans).await?;
        }

        run_blocking(|| {
            let ruleset = deployed.map_or("", |(key, _)| key.name.as_str());
            for (case, stand_in) in collected.cases.iter().zip(stand_ins) {
                let file =
                    stand_in.map(|stand_in| if scans.contains(case.place.id) { case.place.id } else { stand_in });
                let reading = file.map(|file| scans.reading(file, &case.place));
                report.add_case(case, file, decide::finding(&plan, case, reading, ruleset, &matcher));
            }
            for sample in &samples {
                let (place, outcome) = sample.decide(&plan, &scans);
                report.add_sample(sample.rule, place, outcome);
            }
            report.add_unscanned(&collected);
            report.sort();
        });
        drop(scans);
        Box::pin(strings::explain(&mut scanner, &plan, report.listed_mut())).await;
        Ok(v1::DraftComparison {
            ruleset: deployed.map(|(key, _)| key.name.to_string()).unwrap_or_default(),
            version: deployed.map_or(0, |(_, version)| version.0),
            read_files: scanner.read_files,
            read_bytes: scanner.read_bytes,
            ..report.finish()
        })
    }
}

/// Reads a stored version. Returns `None` if it is missing or corrupt.
async fn read_version(store: &Store, key: &str) -> Result<Option<RulesetArtifact>, Status> {
    let stored = objects::within(READ_TIMEOUT, key, Box::pin(store.get_optional(key))).await;
    let Some(json) = stored.map_err(|error| protocol::client::failing(error.to_string()))? else { return Ok(None) };
    let decode = move |json: &[u8]| serde_json::from_slice::<RulesetArtifact>(json).ok();
    decoding(json.len(), move || decode(&json).filter(|artifact| artifact.validate().is_ok())).await
}

/// Returns the file whose scan answers each case: the first copy of its content, unless the place matters. A case that
/// no rule of the draft can match has none.
fn stand_ins(plan: &Plan, cases: &[Case]) -> Vec<Option<FileId>> {
    let mut first_copies = BTreeMap::new();
    let stand_in = |case: &Case| {
        plan.needs_scan(case.rule).then(|| *first_copies.entry(case.content(plan)).or_insert(case.place.id))
    };
    cases.iter().map(stand_in).collect()
}

/// Returns the files of the cases whose stand-in turned out to be gone or unreadable.
fn unanswered(cases: &[Case], stand_ins: &[Option<FileId>], scans: &Scans) -> Vec<FileId> {
    let mut files = Vec::new();
    for (case, stand_in) in cases.iter().zip(stand_ins) {
        if stand_in.is_some_and(|file| !scans.reading(file, &case.place).is_scanned()) {
            files.push(case.place.id);
        }
    }
    files
}
