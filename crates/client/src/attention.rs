//! Lists the problems of a tenant that need a person: failing destinations, held feeds and rules, waiting approvals,
//! failing background jobs, stalled work, gates that hold files, key losses, lost findings, failed listings,
//! unreadable paths and unscanned files. Also acknowledges the last two. Problems that share a cause become one item.

use std::collections::{BTreeMap, BTreeSet};

use corpus::display_key;
use futures::future::BoxFuture;
use protocol::{
    LOOKUP_FAILED,
    causes::{is_storage_error, unavailable_dataset},
    text::elapsed,
    v1,
};
use serde::{Deserialize, Serialize};
use types::{Name, OutcomeCounts};
use utoipa::ToSchema;

use crate::{
    Cluster, Error, Result,
    alerts::{DeliveryState, Destination},
    call::TIMEOUT,
    causes::{self, Attribution, Cause},
    datasets::{CheckDelay, DatasetCheck, DatasetStatus},
    effects::VersionEffects,
    feeds::{Feed, FeedState},
    findings::incomplete::relevant_hunts,
    jobs::BackgroundJob,
    names::key_name,
    reads::describe_hold,
    text::{count, error_chain, plural},
    unreadable::{self, UnreadablePath},
};

/// The problems that need attention. All is well only if both lists are empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, ToSchema)]
pub struct Attention {
    /// Sorted by kind and name.
    pub items: Vec<AttentionItem>,
    /// The reasons why some checks could not be made.
    pub errors: Vec<String>,
}

/// One problem that needs attention.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub struct AttentionItem {
    pub kind: AttentionKind,
    /// The name of the tenant, job, destination, ruleset, corpus or other object. For unscanned files, the ruleset that has the most.
    pub name: String,
    /// The corpus of stalled work, of a gate, of a dataset, of a failed listing, of held rules, of unreadable paths or of
    /// unscanned files.
    #[schema(required)]
    pub corpus: Option<String>,
    /// A sentence that names the object and the problem. It may contain untrusted text.
    pub message: String,
    /// The number of pending alerts of a destination, of lost findings, of unreadable paths, or of unscanned files.
    #[schema(required)]
    pub count: Option<u64>,
    /// The ruleset version that lost findings. Absent for other problems.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub version: Option<u32>,
    /// The problems that follow from this one, and have no item of their own. Absent if there are none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    pub affects: Vec<AffectedItem>,
    /// The cause that other items may share. [`causes::merge`] removes it.
    #[serde(skip)]
    pub(crate) attribution: Option<Attribution>,
}

/// A problem that follows from another. The fields are those that its own item would have.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub struct AffectedItem {
    pub kind: AttentionKind,
    pub name: String,
    #[schema(required)]
    pub corpus: Option<String>,
    pub message: String,
}

/// The kind of a problem, most urgent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum AttentionKind {
    HeldTenant,
    LowDiskSpace,
    ExpiringCertificate,
    FailingStorage,
    LostMember,
    NoWorkers,
    FailingLocation,
    UnavailableDataset,
    FailingJob,
    StalledWork,
    ShortLivedWorkers,
    GateHolding,
    MissingDataset,
    DatasetKeyLoss,
    FailingDestination,
    LostFindings,
    HeldFeed,
    HeldRules,
    FailingFeed,
    BrokenRules,
    DestinationApproval,
    FeedApproval,
    FailedListing,
    DestinationWarning,
    UnreadablePaths,
    UnscannedFiles,
}

/// A kind of problem that can be acknowledged for a corpus.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum UnscannedKind {
    UnreadablePaths,
    UnscannedFiles,
}

impl AttentionItem {
    pub fn new(kind: AttentionKind, name: &str, message: String) -> Self {
        let name = name.to_owned();
        Self { kind, name, corpus: None, message, count: None, version: None, affects: Vec::new(), attribution: None }
    }

    pub(crate) fn caused_by(self, attribution: Option<Attribution>) -> Self {
        Self { attribution, ..self }
    }

    /// Marks the item as the same problem as others of its kind with this `identity`.
    fn repeating(self, identity: &str) -> Self {
        let cause = Cause::Repeated(self.kind, identity.to_owned());
        self.caused_by(Some(Attribution::new(cause, "")))
    }
}

impl Attention {
    /// Returns the problems of `jobs`, for a caller whose other checks have failed with `error`.
    pub fn of_jobs(jobs: &[BackgroundJob], error: String) -> Self {
        let items = jobs.iter().filter_map(BackgroundJob::problem).collect();
        Self { items: causes::merge(items, None), errors: vec![error] }
    }
}

impl Cluster {
    /// Returns the tenant's problems. Needs only the viewer role. Fails only if no check could be made.
    pub fn attention(&self) -> BoxFuture<'_, Result<Attention>> {
        self.attention_with(None)
    }

    /// Like [`Self::attention`], but `all_jobs` replace the leader's, if the caller has those of other members too.
    pub fn attention_with<'a>(&'a self, all_jobs: Option<&'a [BackgroundJob]>) -> BoxFuture<'a, Result<Attention>> {
        Box::pin(async move {
            let status = self.brief_leader_status("check the background jobs");
            let losses = self.unacknowledged_losses();
            let hunts = self.list_hunts(v1::ListHuntsRequest { count_without_action: true, ..Default::default() });
            let lists = tokio::join!(self.destinations(), self.feeds(), self.corpora(), hunts, status, losses);
            let (destinations, feeds, corpora, hunts, status, losses) = match lists {
                (Err(error), Err(_), Err(_), Err(_), ..) => return Err(error),
                lists => lists,
            };
            let failures = [
                destinations.as_ref().err(),
                feeds.as_ref().err(),
                corpora.as_ref().err(),
                hunts.as_ref().err(),
                status.as_ref().err(),
                losses.as_ref().err(),
            ];
            let errors = failures.into_iter().flatten().map(|error: &Error| error_chain(error)).collect();
            let mut items: Vec<_> = destinations.iter().flatten().filter_map(of_destination).collect();
            items.extend(feeds.iter().flatten().flat_map(of_feed));
            items.extend(corpora.iter().flatten().filter_map(of_corpus));
            items.extend(corpora.iter().flatten().filter_map(of_unreadable_paths));
            let is_paused = status.as_ref().is_ok_and(crate::disks::is_work_paused);
            items.extend(corpora.iter().flatten().flat_map(|corpus| of_stalls(corpus, is_paused)));
            items.extend(corpora.iter().flatten().filter_map(of_outlived_scan));
            items.extend(corpora.iter().flatten().filter_map(of_gate));
            items.extend(corpora.iter().flatten().flat_map(of_datasets));
            items.extend(corpora.iter().flatten().flat_map(of_key_losses));
            items.extend(hunts.iter().flat_map(|hunts| of_older_workers(hunts)));
            items.extend(hunts.iter().flatten().filter_map(of_held_rules));
            items.extend(losses.iter().flatten().map(of_losses));
            items.extend(of_hunts(hunts.unwrap_or_default(), corpora.as_deref().unwrap_or_default()));
            let leader_jobs: Vec<_> = status.iter().flat_map(BackgroundJob::list).collect();
            items.extend(all_jobs.unwrap_or(&leader_jobs).iter().filter_map(BackgroundJob::problem));
            items.extend(status.iter().flat_map(|status| &status.lost_members).map(|member| of_lost_member(member)));
            items.extend(status.iter().flat_map(|status| &status.held_tenants).map(|tenant| of_held_tenant(tenant)));
            items.extend(status.iter().flat_map(crate::certificates::problems_in));
            items.extend(status.iter().flat_map(crate::disks::problems_in));
            let own_cell = leader_jobs.first().and_then(|job| job.cell.as_deref());
            Ok(Attention { items: causes::merge(items, own_cell), errors })
        })
    }

    /// Returns the problem of a corpus's unscanned files, if they need attention.
    pub fn unscanned_files_problem<'a>(&'a self, corpus: &'a Name) -> BoxFuture<'a, Result<Option<AttentionItem>>> {
        Box::pin(async move {
            let request = v1::ListHuntsRequest { count_without_action: true, ..Default::default() };
            let hunts = relevant_hunts(self.list_hunts(request).await?, None, Some(corpus));
            Ok(of_hunts(hunts, &[]).pop())
        })
    }

    /// Acknowledges a corpus's unreadable paths or unscanned files, and returns how many needed attention.
    ///
    /// `seen` is the [count](AttentionItem::count) that the user saw. The call fails if there are more by now.
    pub fn acknowledge_unscanned<'a>(
        &'a self,
        corpus: &'a Name,
        kind: UnscannedKind,
        seen: Option<u64>,
    ) -> BoxFuture<'a, Result<u64>> {
        Box::pin(async move {
            let kind = match kind {
                UnscannedKind::UnreadablePaths => v1::UnscannedKind::Paths,
                UnscannedKind::UnscannedFiles => v1::UnscannedKind::Files,
            };
            let request = v1::AcknowledgeUnscannedRequest { key: Some(self.key(corpus)), kind: kind.into(), seen };
            Ok(self.call("acknowledge what was not scanned", TIMEOUT, request).await?.acknowledged)
        })
    }
}

fn of_held_tenant(tenant: &str) -> AttentionItem {
    let message = format!(
        "tenant {tenant} was restored from another namespace, and sends and scans nothing until an admin confirms it"
    );
    AttentionItem::new(AttentionKind::HeldTenant, tenant, message)
}

fn of_lost_member(member: &str) -> AttentionItem {
    let message = format!("member {member} has not responded for more than 1 minute; start it, or replace it");
    AttentionItem::new(AttentionKind::LostMember, member, message)
}

/// Attributes a failure to the cluster's storage, if its error says so.
fn storage_attribution(error: Option<&str>) -> Option<Attribution> {
    let error = error.filter(|error| is_storage_error(error))?;
    Some(Attribution::new(Cause::StorageError, error))
}

fn of_destination(destination: &Destination) -> Option<AttentionItem> {
    let Destination { name, settings, origin, status, receipt, .. } = destination;
    let (kind, problem) = match status.state {
        DeliveryState::Retrying => {
            (AttentionKind::FailingDestination, with_cause("is failing", status.error.as_deref()))
        }
        DeliveryState::Paused if status.gone_at.is_some() && !settings.paused => {
            (AttentionKind::FailingDestination, "is paused because its receiver responded with 410 Gone".to_owned())
        }
        DeliveryState::AwaitingApproval => {
            (AttentionKind::DestinationApproval, with_cause("is waiting for approval", status.error.as_deref()))
        }
        DeliveryState::CaughtUp | DeliveryState::Delivering => {
            (AttentionKind::DestinationWarning, format!("has a warning: {}", status.warning.as_ref()?))
        }
        DeliveryState::Paused => return None,
    };
    let item = AttentionItem::new(kind, name.as_str(), format!("destination {name} {problem}"));
    let item = AttentionItem { count: Some(receipt.pending), ..item };
    if status.state != DeliveryState::Retrying {
        return Some(item);
    }
    Some(match storage_attribution(status.error.as_deref()) {
        Some(storage) => item.caused_by(Some(storage)),
        // A destination without an origin, such as a tagger, shares no receiver with another.
        None if origin.is_empty() => item,
        None => item.repeating(&format!("{origin} {problem}")),
    })
}

/// Returns up to 3 items, because polls can fail while a revision is held.
fn of_feed(feed: &Feed) -> Vec<AttentionItem> {
    let name = feed.ruleset.as_str();
    let item = |kind, problem: String| AttentionItem::new(kind, name, format!("feed {name} {problem}"));
    let failing = match feed.status.state {
        FeedState::AwaitingApproval => {
            return vec![item(AttentionKind::FeedApproval, "is waiting for approval".to_owned())];
        }
        FeedState::Failing => {
            let error = feed.status.error.as_deref();
            Some(
                item(AttentionKind::FailingFeed, with_cause("is failing", error)).caused_by(storage_attribution(error)),
            )
        }
        FeedState::Pending | FeedState::Current | FeedState::Held | FeedState::Rejected => None,
    };
    let meanwhile = if feed.applied.is_some() { "; its rules run in their last valid form" } else { "" };
    let blocked = feed.blocked.as_ref().map(|blocked| match blocked.is_held {
        true => item(AttentionKind::HeldFeed, with_cause("holds an update", Some(&blocked.reason))),
        false => item(AttentionKind::FailingFeed, with_cause("rejected an update", Some(&blocked.reason)) + meanwhile),
    });
    let broken = feed.applied.as_ref().and_then(|applied| applied.report.as_ref()?.last_valid());
    let broken = broken.map(|it| AttentionItem::new(AttentionKind::BrokenRules, name, format!("in feed {name}, {it}")));
    blocked.into_iter().chain(failing).chain(broken).collect()
}

fn of_losses(effects: &VersionEffects) -> AttentionItem {
    let VersionEffects { ruleset, version, lost, unacknowledged, .. } = effects;
    let findings = plural(*lost, "finding");
    let mut message = format!("version {version} of ruleset {ruleset} lost {findings}");
    if unacknowledged < lost {
        message += &format!(", {} of them still missing and not acknowledged", count(*unacknowledged));
    }
    let item = AttentionItem::new(AttentionKind::LostFindings, ruleset, message);
    AttentionItem { count: Some(*lost), version: Some(*version), ..item }
}

/// Returns the item of a failed listing. It also describes the listing's stall, which then has no item of its own.
fn of_corpus(corpus: &v1::Corpus) -> Option<AttentionItem> {
    let (name, error) = (key_name(corpus.key.as_ref()), &corpus.listing_error);
    if error.is_empty() {
        return None;
    }
    let mut message = format!("listing corpus {name} failed: {error}");
    if let Some(stall) = corpus.stalls.iter().find(|stall| stall.work() == v1::StalledWork::Listing) {
        message += &format!("; it has not advanced for {}: {}", elapsed(stall.stalled_ms), stall.situation());
    }
    let item = AttentionItem::new(AttentionKind::FailedListing, name, message);
    let attribution = Attribution::for_corpus(corpus, corpus.listing_cause.as_ref(), error);
    Some(AttentionItem { corpus: Some(name.to_owned()), attribution, ..item })
}

fn of_unreadable_paths(corpus: &v1::Corpus) -> Option<AttentionItem> {
    let count = unreadable::count(corpus);
    if count == 0 || corpus.unreadable.as_ref().is_some_and(|paths| paths.is_acknowledged) {
        return None;
    }
    let name = key_name(corpus.key.as_ref());
    let mut message = format!("{} in corpus {name} could not be read", plural(count, "path"));
    if let Some(path) = UnreadablePath::list(corpus).first() {
        message += &format!("{} {path}", if count == 1 { ":" } else { ", such as" });
    }
    let item = AttentionItem::new(AttentionKind::UnreadablePaths, name, message);
    Some(AttentionItem { corpus: Some(name.to_owned()), count: Some(count), ..item })
}

/// Returns the items of a corpus's stalls. `is_paused` means that the leader grants no jobs, because a disk is full.
fn of_stalls(corpus: &v1::Corpus, is_paused: bool) -> Vec<AttentionItem> {
    let name = key_name(corpus.key.as_ref());
    let item = |stall: &v1::Stall| {
        let item = AttentionItem::new(AttentionKind::StalledWork, name, stall.describe(name));
        let attribution = match &stall.cause {
            None if is_paused && stall.error.is_empty() => Some(Attribution::new(Cause::DiskFull, "")),
            cause => Attribution::for_corpus(corpus, cause.as_ref(), &stall.error),
        };
        AttentionItem { corpus: Some(name.to_owned()), attribution, ..item }
    };
    let has_own_item = |stall: &&v1::Stall| stall.work() != v1::StalledWork::Listing || corpus.listing_error.is_empty();
    let has_key_loss = !of_key_losses(corpus).is_empty();
    let awaits_confirmation = |stall: &v1::Stall| {
        has_key_loss && stall.work() == v1::StalledWork::Scan && stall.phase() == v1::StallPhase::Waiting
    };
    corpus.stalls.iter().filter(has_own_item).filter(|stall| !awaits_confirmation(stall)).map(item).collect()
}

fn of_outlived_scan(corpus: &v1::Corpus) -> Option<AttentionItem> {
    let name = key_name(corpus.key.as_ref());
    let item = AttentionItem::new(AttentionKind::ShortLivedWorkers, name, corpus.outlived_scan?.describe(name));
    Some(AttentionItem { corpus: Some(name.to_owned()), ..item })
}

fn of_gate(corpus: &v1::Corpus) -> Option<AttentionItem> {
    let (name, problems) = (key_name(corpus.key.as_ref()), &corpus.gate_problems);
    (!problems.is_empty()).then(|| {
        let message = format!("corpus {name} is holding files: {}", problems.join("; "));
        let item = AttentionItem::new(AttentionKind::GateHolding, name, message);
        let attribution = Attribution::for_corpus(corpus, corpus.gate_cause.as_ref(), "");
        AttentionItem { corpus: Some(name.to_owned()), attribution, ..item }
    })
}

fn of_datasets(corpus: &v1::Corpus) -> Vec<AttentionItem> {
    let name = key_name(corpus.key.as_ref());
    let item = |v1::MissingDataset { dataset, workers }: &v1::MissingDataset| {
        let message = format!(
            "corpus {name} is scanned without dataset {dataset}, so findings may be false; give it to {} with \
             `dragnet up --dataset`, spec.datasets of the ScanWorker, or the worker's --kv",
            workers.join(", ")
        );
        let item = AttentionItem::new(AttentionKind::MissingDataset, name, message).repeating(dataset);
        AttentionItem { corpus: Some(name.to_owned()), ..item }
    };
    corpus.missing_datasets.iter().map(item).collect()
}

/// Returns the items of key losses. They also explain the wait of the corpus's checks, which has no item of its own.
fn of_key_losses(corpus: &v1::Corpus) -> Vec<AttentionItem> {
    let name = key_name(corpus.key.as_ref());
    let mut items = Vec::new();
    for dataset in DatasetStatus::from_corpus(corpus).datasets {
        if let (Some(_), Some(warning)) = (dataset.key_loss, dataset.warning) {
            let item = AttentionItem::new(AttentionKind::DatasetKeyLoss, name, format!("in corpus {name}, {warning}"));
            items.push(AttentionItem { corpus: Some(name.to_owned()), ..item.repeating(&warning) });
        }
    }
    items
}

/// Returns an item for each corpus whose checks wait for newer workers.
fn of_older_workers(hunts: &[v1::Hunt]) -> Vec<AttentionItem> {
    let waiting = hunts.iter().filter(|hunt| DatasetCheck::from_hunt(hunt).delay == Some(CheckDelay::OlderWorkers));
    let delays: BTreeSet<_> = waiting
        .filter_map(|hunt| Some((key_name(hunt.corpus.as_ref()), DatasetCheck::describe_delay(hunt)?)))
        .collect();
    let item = |(corpus, message): (&str, String)| {
        let item = AttentionItem::new(AttentionKind::StalledWork, corpus, format!("{message}; upgrade them"));
        AttentionItem { corpus: Some(corpus.to_owned()), ..item.repeating("older workers") }
    };
    delays.into_iter().map(item).collect()
}

fn of_held_rules(hunt: &v1::Hunt) -> Option<AttentionItem> {
    let item = AttentionItem::new(AttentionKind::HeldRules, key_name(hunt.ruleset.as_ref()), describe_hold(hunt)?);
    Some(AttentionItem { corpus: Some(key_name(hunt.corpus.as_ref()).to_owned()), ..item })
}

/// Returns an item for each corpus with unscanned files. The hunts of a corpus mostly fail on the same files, so only
/// the one with the most is reported.
fn of_hunts(hunts: Vec<v1::Hunt>, corpora: &[v1::Corpus]) -> Vec<AttentionItem> {
    let mut worst: BTreeMap<String, AttentionItem> = BTreeMap::new();
    for hunt in relevant_hunts(hunts, None, None) {
        let (ruleset, corpus) = (key_name(hunt.ruleset.as_ref()), key_name(hunt.corpus.as_ref()));
        let outcomes = OutcomeCounts::from(hunt.outcomes.unwrap_or_default());
        // Nothing can be done about a file whose deletion a listing has confirmed.
        let files = outcomes.excepted() - outcomes.gone + hunt.missing_files + hunt.partly_scanned;
        let files = files.saturating_sub(hunt.unscanned_without_action);
        if files > worst.get(corpus).and_then(|item| item.count).unwrap_or(0) {
            let mut message = format!(
                "{} in corpus {corpus} could not be scanned, for example by ruleset {ruleset}",
                plural(files, "file")
            );
            if let Some(example) = &hunt.unscanned_example {
                message += &format!(": {}", describe_example(example));
            }
            let item = AttentionItem::new(AttentionKind::UnscannedFiles, ruleset, message);
            let item = item.caused_by(dataset_attribution(&hunt, corpora));
            worst.insert(
                corpus.to_owned(),
                AttentionItem { corpus: Some(corpus.to_owned()), count: Some(files), ..item },
            );
        }
    }
    worst.into_values().collect()
}

/// Attributes a hunt's unscanned files to a dataset's outage, if they have no other reason.
fn dataset_attribution(hunt: &v1::Hunt, corpora: &[v1::Corpus]) -> Option<Attribution> {
    let example = hunt.unscanned_example.as_ref()?;
    if example.reason != LOOKUP_FAILED || !example.is_representative || hunt.missing_files > 0 {
        return None;
    }
    let corpus = corpora.iter().find(|corpus| corpus.key == hunt.corpus)?;
    Attribution::for_corpus(corpus, unavailable_dataset(corpus).as_ref(), "")
}

/// Names an unscanned file and its cause. One that could not be read also gets its remedy.
fn describe_example(v1::UnscannedExample { key, cause, reason, .. }: &v1::UnscannedExample) -> String {
    let mut text = if key.is_empty() { String::new() } else { format!("{}: ", display_key(key)) };
    text += &if reason.is_empty() { cause.replace('_', " ") } else { display_key(reason.as_bytes()) };
    if cause == types::Exception::Unreadable.as_str() {
        text += &format!("; {}", unreadable::remedy(reason));
    }
    text
}

/// Appends the cause of a problem, if there is one. Viewers may not see it.
fn with_cause(problem: &str, cause: Option<&str>) -> String {
    cause.filter(|cause| !cause.is_empty()).map_or_else(|| problem.to_owned(), |cause| format!("{problem}: {cause}"))
}

#[cfg(test)]
mod tests {
    use types::{AlertFormat, FeedSource};

    use super::*;
    use crate::{alerts::DestinationSettings, feeds::FeedSettings};

    fn key(name: &str) -> Option<v1::Key> {
        Some(v1::Key { tenant: "default".to_owned(), name: name.to_owned() })
    }

    fn summary(items: impl IntoIterator<Item = AttentionItem>) -> Vec<String> {
        items.into_iter().map(|item| format!("{:?} {:?} {}", item.kind, item.count, item.message)).collect()
    }

    #[test]
    fn key_loss_replaces_the_stall_that_it_causes() {
        let key_loss = Some(v1::KeyLoss { previous_keys: 9, keys: 1 });
        let dataset = v1::DatasetInUse {
            dataset: "nsrl".into(),
            served_versions: vec!["2-ab".into()],
            key_loss,
            ..Default::default()
        };
        let mut stall = v1::Stall::default();
        stall.set_work(v1::StalledWork::Scan);
        stall.set_phase(v1::StallPhase::Waiting);
        let mut corpus = v1::Corpus { key: key("mail"), stalls: vec![stall], ..Default::default() };
        assert_eq!((of_stalls(&corpus, false).len(), of_key_losses(&corpus).len()), (1, 0));

        corpus.dataset_state = Some(v1::CorpusDatasets { datasets: vec![dataset], ..Default::default() });
        let expected = "DatasetKeyLoss None in corpus mail, dataset nsrl shrank from 9 to 1 key, so earlier results are not \
                        checked against it; confirm that with `dragnet dataset announce URL 2-ab`, or undo it with \
                        `dragnet dataset rollback URL`";
        assert_eq!(summary([of_stalls(&corpus, false), of_key_losses(&corpus)].concat()), [expected]);
    }

    #[test]
    fn older_workers_are_reported_once_for_each_corpus() {
        let hunt = |delay: v1::CheckDelay| v1::Hunt {
            corpus: key("mail"),
            dataset_check: Some(v1::DatasetCheck { unchecked_files: 1, delay: delay.into(), ..Default::default() }),
            ..Default::default()
        };
        let hunts = [v1::CheckDelay::OlderWorkers, v1::CheckDelay::OlderWorkers, v1::CheckDelay::Switching].map(hunt);
        let expected = "StalledWork None corpus mail is not checked against its current datasets, because the workers are \
                        too old to check dataset values; upgrade them";
        assert_eq!(summary(of_older_workers(&hunts)), [expected]);
    }

    #[test]
    fn failing_and_unapproved_destinations_need_attention() {
        let destination = |state: v1::DeliveryState| {
            let wire = v1::Destination {
                key: key("siem"),
                settings: Some(DestinationSettings::new(AlertFormat::Json).into()),
                receipt: Some(v1::DestinationReceipt { pending: 3, ..Default::default() }),
                status: Some(v1::DeliveryStatus {
                    state: state.into(),
                    error: "HTTP 500".to_owned(),
                    ..Default::default()
                }),
                ..Default::default()
            };
            Destination::try_from(wire).unwrap()
        };
        let states = [v1::DeliveryState::Retrying, v1::DeliveryState::Paused, v1::DeliveryState::AwaitingApproval];
        let expected = [
            "FailingDestination Some(3) destination siem is failing: HTTP 500",
            "DestinationApproval Some(3) destination siem is waiting for approval: HTTP 500",
        ];
        assert_eq!(summary(states.map(destination).iter().filter_map(of_destination)), expected);

        let mut tagger = destination(v1::DeliveryState::Delivering);
        assert_eq!(of_destination(&tagger), None);
        tagger.status.warning = Some("too many tags".to_owned());
        let expected = ["DestinationWarning Some(3) destination siem has a warning: too many tags"];
        assert_eq!(summary(of_destination(&tagger)), expected);

        let mut gone = destination(v1::DeliveryState::Paused);
        gone.status.gone_at = Some(types::Timestamp(1));
        assert_eq!(
            summary(of_destination(&gone)),
            ["FailingDestination Some(3) destination siem is paused because its receiver responded with 410 Gone"]
        );
    }

    #[test]
    fn failing_poll_does_not_hide_a_held_update() {
        let items = |state: v1::FeedState, held: Option<bool>| {
            let source = FeedSource::Url { url: "https://example.com/rules.yar".to_owned() };
            let wire = v1::Feed {
                key: key("public"),
                settings: Some(FeedSettings::new(source).into()),
                blocked: held.map(|held| v1::BlockedRevision {
                    held,
                    reason: "noisy".to_owned(),
                    ..Default::default()
                }),
                status: Some(v1::FeedStatus { state: state.into(), ..Default::default() }),
                ..Default::default()
            };
            summary(of_feed(&Feed::try_from(wire).unwrap()))
        };
        let expected = ["HeldFeed None feed public holds an update: noisy", "FailingFeed None feed public is failing"];
        assert_eq!(items(v1::FeedState::Failing, Some(true)), expected);
        assert_eq!(
            items(v1::FeedState::Rejected, Some(false)),
            ["FailingFeed None feed public rejected an update: noisy"]
        );
        assert_eq!(
            items(v1::FeedState::AwaitingApproval, None),
            ["FeedApproval None feed public is waiting for approval"]
        );
        assert!(items(v1::FeedState::Current, None).is_empty());
    }

    #[test]
    fn each_stall_is_listed_once_with_its_worker() {
        let stall = |work: v1::StalledWork| v1::Stall {
            work: work.into(),
            phase: v1::StallPhase::Running.into(),
            stalled_ms: 120_000,
            worker: "w1".to_owned(),
            ..Default::default()
        };
        let stalls = vec![stall(v1::StalledWork::Listing), stall(v1::StalledWork::Scan)];
        let mut corpus = v1::Corpus { key: key("mail"), stalls, ..Default::default() };
        let items = |corpus: &v1::Corpus| summary(of_corpus(corpus).into_iter().chain(of_stalls(corpus, false)));
        let how = "has not advanced for 2 minutes: worker w1 has the job";
        let scan = format!("StalledWork None the scan of corpus mail {how}");
        assert_eq!(items(&corpus), [format!("StalledWork None the listing of corpus mail {how}"), scan.clone()]);
        corpus.listing_error = "timeout".to_owned();
        assert_eq!(items(&corpus), [format!("FailedListing None listing corpus mail failed: timeout; it {how}"), scan]);
    }

    #[test]
    fn unreadable_paths_need_attention_even_if_an_older_release_only_counts_them() {
        let skipped = Some(v1::Skipped { unreadable: 2, ..Default::default() });
        let corpus = v1::Corpus { key: key("mail"), skipped, ..Default::default() };
        let expected = "UnreadablePaths Some(2) 2 paths in corpus mail could not be read";
        assert_eq!(summary(of_unreadable_paths(&corpus)), [expected]);
        assert_eq!(of_unreadable_paths(&v1::Corpus::default()), None);
    }

    #[test]
    fn unscanned_files_that_need_no_action_are_not_listed() {
        let items = |unscanned_without_action| {
            let outcomes = Some(v1::OutcomeCounts { too_large: 2, ..Default::default() });
            let hunt = v1::Hunt { corpus: key("mail"), outcomes, unscanned_without_action, ..Default::default() };
            of_hunts(vec![hunt], &[]).into_iter().map(|item| item.count).collect::<Vec<_>>()
        };
        assert_eq!([1, 2].map(items), [vec![Some(1)], vec![]]);
    }

    #[test]
    fn unscanned_files_follow_from_an_outage_only_if_all_lacked_the_dataset() {
        let note = v1::DatasetNote { dataset: "nsrl".into(), note: "currently unavailable".into(), passing: true };
        let corpora = [v1::Corpus { key: key("mail"), dataset_notes: vec![note], ..Default::default() }];
        let kind = |(reason, is_representative): (&str, bool)| {
            let example = v1::UnscannedExample { reason: reason.to_owned(), is_representative, ..Default::default() };
            let outcomes = Some(v1::OutcomeCounts { unreadable: 2, ..Default::default() });
            let hunt =
                v1::Hunt { corpus: key("mail"), outcomes, unscanned_example: Some(example), ..Default::default() };
            causes::merge(of_hunts(vec![hunt], &corpora), None)[0].kind
        };
        assert_eq!(
            [(LOOKUP_FAILED, true), (LOOKUP_FAILED, false), ("denied", true)].map(kind),
            [AttentionKind::UnavailableDataset, AttentionKind::UnscannedFiles, AttentionKind::UnscannedFiles]
        );
    }

    #[test]
    fn corpus_is_reported_with_its_failed_listing_and_its_worst_hunt() {
        let corpus = v1::Corpus { key: key("mail"), listing_error: "no such bucket".to_owned(), ..Default::default() };
        assert_eq!(summary(of_corpus(&corpus)), ["FailedListing None listing corpus mail failed: no such bucket"]);
        assert_eq!(of_corpus(&v1::Corpus::default()), None);

        let hunt = |ruleset: &str, corpus: &str, timed_out: u64| {
            let outcomes = Some(v1::OutcomeCounts { timed_out, gone: 50, ..Default::default() });
            v1::Hunt { ruleset: key(ruleset), corpus: key(corpus), outcomes, ..Default::default() }
        };
        let retired = v1::Hunt { state: v1::HuntState::Retired.into(), ..hunt("old", "mail", 9) };
        let worst = v1::Hunt { missing_files: 1, ..hunt("b", "mail", 2) };
        assert_eq!(
            summary(of_hunts(vec![hunt("a", "mail", 2), worst, retired, hunt("a", "clean", 0)], &[])),
            ["UnscannedFiles Some(3) 3 files in corpus mail could not be scanned, for example by ruleset b"]
        );
    }
}
