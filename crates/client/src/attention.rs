//! Lists the problems of a tenant that need a person: failing destinations, held feeds and rules, waiting approvals,
//! failing background jobs, stalled work, gates that hold files, key losses, lost findings, failed listings and
//! unscanned files.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::BoxFuture;
use protocol::{text::elapsed, v1};
use serde::Serialize;
use types::OutcomeCounts;
use utoipa::ToSchema;

use crate::{
    Cluster, Error, Result,
    alerts::{DeliveryState, Destination},
    datasets::{CheckDelay, DatasetCheck, DatasetStatus},
    effects::VersionEffects,
    feeds::{Feed, FeedState},
    findings::incomplete::relevant_hunts,
    jobs::BackgroundJob,
    names::key_name,
    reads::describe_hold,
    text::{count, error_chain, plural},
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
    /// The name of the tenant, job, destination, ruleset or corpus. For unscanned files, the ruleset that has the most.
    pub name: String,
    /// The corpus of stalled work, of a gate, of a dataset, of a failed listing, of held rules or of unscanned files.
    #[schema(required)]
    pub corpus: Option<String>,
    /// A sentence that names the object and the problem. It may contain untrusted text.
    pub message: String,
    /// The number of pending alerts of a destination, of lost findings, or of unscanned files.
    #[schema(required)]
    pub count: Option<u64>,
    /// The ruleset version that lost findings. Absent for other problems.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub version: Option<u32>,
}

/// The kind of a problem, most urgent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum AttentionKind {
    HeldTenant,
    ExpiringCertificate,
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
    UnscannedFiles,
}

impl AttentionItem {
    pub(crate) fn new(kind: AttentionKind, name: &str, message: String) -> Self {
        Self { kind, name: name.to_owned(), corpus: None, message, count: None, version: None }
    }
}

impl Cluster {
    /// Returns the tenant's problems. Needs only the viewer role. Fails only if no check could be made.
    pub fn attention(&self) -> BoxFuture<'_, Result<Attention>> {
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
            items.extend(corpora.iter().flatten().flat_map(of_stalls));
            items.extend(corpora.iter().flatten().filter_map(of_outlived_scan));
            items.extend(corpora.iter().flatten().filter_map(of_gate));
            items.extend(corpora.iter().flatten().flat_map(of_datasets));
            items.extend(corpora.iter().flatten().flat_map(of_key_losses));
            items.extend(hunts.iter().flat_map(|hunts| of_older_workers(hunts)));
            items.extend(hunts.iter().flatten().filter_map(of_held_rules));
            items.extend(losses.iter().flatten().map(of_losses));
            items.extend(of_hunts(hunts.unwrap_or_default()));
            items.extend(status.iter().flat_map(BackgroundJob::list).filter_map(|job| job.problem()));
            items.extend(status.iter().flat_map(|status| &status.held_tenants).map(|tenant| of_held_tenant(tenant)));
            items.extend(status.iter().flat_map(crate::certificates::problems_in));
            items.sort_by(|a, b| (a.kind, &a.name).cmp(&(b.kind, &b.name)));
            Ok(Attention { items, errors })
        })
    }
}

fn of_held_tenant(tenant: &str) -> AttentionItem {
    let message = format!(
        "tenant {tenant} was restored from another namespace, and sends and scans nothing until an admin confirms it"
    );
    AttentionItem::new(AttentionKind::HeldTenant, tenant, message)
}

fn of_destination(destination: &Destination) -> Option<AttentionItem> {
    let Destination { name, settings, status, receipt, .. } = destination;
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
    Some(AttentionItem { count: Some(receipt.pending), ..item })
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
            Some(item(AttentionKind::FailingFeed, with_cause("is failing", feed.status.error.as_deref())))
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
    let findings = plural(*lost, "open finding");
    let mut message = format!("version {version} of ruleset {ruleset} lost {findings} of rules that still exist");
    if unacknowledged < lost {
        message += &format!(", {} of them neither acknowledged nor restored", count(*unacknowledged));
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
    Some(AttentionItem {
        corpus: Some(name.to_owned()),
        ..AttentionItem::new(AttentionKind::FailedListing, name, message)
    })
}

fn of_stalls(corpus: &v1::Corpus) -> Vec<AttentionItem> {
    let name = key_name(corpus.key.as_ref());
    let item = |stall: &v1::Stall| {
        let item = AttentionItem::new(AttentionKind::StalledWork, name, stall.describe(name));
        AttentionItem { corpus: Some(name.to_owned()), ..item }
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
        AttentionItem { corpus: Some(name.to_owned()), ..AttentionItem::new(AttentionKind::GateHolding, name, message) }
    })
}

fn of_datasets(corpus: &v1::Corpus) -> Vec<AttentionItem> {
    let name = key_name(corpus.key.as_ref());
    let item = |v1::MissingDataset { dataset, workers }: &v1::MissingDataset| {
        let message = format!(
            "corpus {name} is scanned without dataset {dataset}, so findings may be false; add the dataset to \
             spec.datasets of the ScanWorker, or to --kv, for {}",
            workers.join(", ")
        );
        let item = AttentionItem::new(AttentionKind::MissingDataset, name, message);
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
            items.push(AttentionItem { corpus: Some(name.to_owned()), ..item });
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
        AttentionItem { corpus: Some(corpus.to_owned()), ..item }
    };
    delays.into_iter().map(item).collect()
}

fn of_held_rules(hunt: &v1::Hunt) -> Option<AttentionItem> {
    let item = AttentionItem::new(AttentionKind::HeldRules, key_name(hunt.ruleset.as_ref()), describe_hold(hunt)?);
    Some(AttentionItem { corpus: Some(key_name(hunt.corpus.as_ref()).to_owned()), ..item })
}

/// Returns an item for each corpus with unscanned files. The hunts of a corpus mostly fail on the same files, so only
/// the one with the most is reported.
fn of_hunts(hunts: Vec<v1::Hunt>) -> Vec<AttentionItem> {
    let mut worst: BTreeMap<String, AttentionItem> = BTreeMap::new();
    for hunt in relevant_hunts(hunts, None, None) {
        let (ruleset, corpus) = (key_name(hunt.ruleset.as_ref()), key_name(hunt.corpus.as_ref()));
        let outcomes = OutcomeCounts::from(hunt.outcomes.unwrap_or_default());
        // Nothing can be done about a file whose deletion a listing has confirmed.
        let files = outcomes.excepted() - outcomes.gone + hunt.missing_files + hunt.partly_scanned;
        let files = files.saturating_sub(hunt.unscanned_without_action);
        if files > worst.get(corpus).and_then(|item| item.count).unwrap_or(0) {
            let message = format!(
                "{} in corpus {corpus} could not be scanned, for example by ruleset {ruleset}",
                plural(files, "file")
            );
            let item = AttentionItem::new(AttentionKind::UnscannedFiles, ruleset, message);
            worst.insert(
                corpus.to_owned(),
                AttentionItem { corpus: Some(corpus.to_owned()), count: Some(files), ..item },
            );
        }
    }
    worst.into_values().collect()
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
        assert_eq!((of_stalls(&corpus).len(), of_key_losses(&corpus).len()), (1, 0));

        corpus.dataset_state = Some(v1::CorpusDatasets { datasets: vec![dataset], ..Default::default() });
        let expected = "DatasetKeyLoss None in corpus mail, dataset nsrl shrank from 9 to 1 key, so earlier results are not \
                        checked against it; confirm that with `dragnet dataset announce URL 2-ab`, or undo it with \
                        `dragnet dataset rollback URL`";
        assert_eq!(summary([of_stalls(&corpus), of_key_losses(&corpus)].concat()), [expected]);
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
            lost_jobs: 0,
        };
        let stalls = vec![stall(v1::StalledWork::Listing), stall(v1::StalledWork::Scan)];
        let mut corpus = v1::Corpus { key: key("mail"), stalls, ..Default::default() };
        let items = |corpus: &v1::Corpus| summary(of_corpus(corpus).into_iter().chain(of_stalls(corpus)));
        let how = "has not advanced for 2 minutes: worker w1 has the job";
        let scan = format!("StalledWork None the scan of corpus mail {how}");
        assert_eq!(items(&corpus), [format!("StalledWork None the listing of corpus mail {how}"), scan.clone()]);
        corpus.listing_error = "timeout".to_owned();
        assert_eq!(items(&corpus), [format!("FailedListing None listing corpus mail failed: timeout; it {how}"), scan]);
    }

    #[test]
    fn unscanned_files_that_need_no_action_are_not_listed() {
        let items = |unscanned_without_action| {
            let outcomes = Some(v1::OutcomeCounts { too_large: 2, ..Default::default() });
            let hunt = v1::Hunt { corpus: key("mail"), outcomes, unscanned_without_action, ..Default::default() };
            of_hunts(vec![hunt]).into_iter().map(|item| item.count).collect::<Vec<_>>()
        };
        assert_eq!([1, 2].map(items), [vec![Some(1)], vec![]]);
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
            summary(of_hunts(vec![hunt("a", "mail", 2), worst, retired, hunt("a", "clean", 0)])),
            ["UnscannedFiles Some(3) 3 files in corpus mail could not be scanned, for example by ruleset b"]
        );
    }
}
