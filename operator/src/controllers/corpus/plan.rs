//! Pure planning functions for a Corpus. They check its location and compute the resource's status.

use crd::{
    ConditionType::{Degraded, Listed, Paused, Progressing, Ready},
    CorpusSpec, CorpusStatus, reason,
};
use jiff::Timestamp;
use protocol::v1;
use scheduling::location;

use crate::{
    controllers::ruleset::status::{saturating_i64, truncate},
    runtime::{conditions::ConditionUpdate, health},
    tenant_watch::Target,
};

/// Start of the note with which workers report a dataset that scans wait for.
pub(super) const NOT_SERVED_YET: &str = "not served yet";
/// The remedy for a listing that the cluster's own storage has failed.
const STORAGE_REMEDY: &str = "; spec.url is not at fault; see the Orchestrator's conditions, and check that the \
                              ScanWorkers can use its spec.storage";

/// Checks that a corpus URL is below one of the tenant's allowed prefixes. `None` allows every URL.
///
/// This duplicates a check in the orchestrator, because the operator learns of changes to the Site's prefixes sooner.
pub(crate) fn check_location(url: &str, allowed_prefixes: Option<&[String]>) -> Result<(), String> {
    let Some(prefixes) = allowed_prefixes else { return Ok(()) };
    let normalized = location::normalize(url);
    let enclosing = location::enclosing(&normalized);
    if prefixes.iter().any(|prefix| enclosing.contains(&location::normalize(prefix).as_str())) {
        return Ok(());
    }
    Err(truncate(&format!(
        "spec.url is outside this tenant's allowed prefixes; ask the Site's administrators to add it to \
         allowedPrefixes, or use a URL below {}",
        prefixes.join(" or ")
    )))
}

/// Inputs for computing the status.
pub(crate) struct StatusInputs<'a> {
    pub(crate) spec: &'a CorpusSpec,
    pub(crate) generation: Option<i64>,
    /// The Orchestrator or Site, or `None` if the reference cannot be resolved.
    pub(crate) target: Option<&'a Target>,
    pub(crate) state: State<'a>,
    /// Names of the BatchDatasets that the spec refers to but that do not exist in the namespace.
    pub(crate) missing_datasets: &'a [String],
}

/// State of the corpus in the cluster.
pub(crate) enum State<'a> {
    /// The cluster has the corpus.
    Present(&'a v1::Corpus),
    /// The corpus was sent to the orchestrator, which has not reported it back yet.
    Pending,
    /// The Orchestrator does not respond.
    Unreachable,
    /// The spec is invalid, or the cluster rejected it.
    Rejected(&'a str),
    /// The corpus was paused before it was first sent.
    NeverSent,
}

pub(crate) fn status(inputs: &StatusInputs<'_>) -> (CorpusStatus, Vec<ConditionUpdate>) {
    // Record the Orchestrator or Site only once it has accepted the corpus. Until then there is nothing to clean up, so
    // the resource can be deleted even while the Orchestrator is down.
    let is_registered = matches!(inputs.state, State::Present(_) | State::Pending);
    let holder = inputs.target.filter(|_| is_registered);
    let mut status = CorpusStatus {
        observed_generation: inputs.generation,
        orchestrator: holder.and_then(Target::orchestrator),
        site: holder.and_then(Target::site),
        ..CorpusStatus::default()
    };
    if let State::Present(corpus) = inputs.state {
        let v1::Skipped { special, symlinks, unreadable, vanished, filtered } = corpus.skipped.unwrap_or_default();
        status.files = saturating_i64(corpus.files);
        status.bytes = saturating_i64(corpus.bytes);
        status.gone = saturating_i64(corpus.gone_files);
        status.segments = i64::from(corpus.segments);
        status.indexed_segments = inputs.spec.index.as_ref().map(|_| i64::from(corpus.indexed_segments));
        let discovery = corpus.discovery.as_ref().filter(|_| inputs.spec.events.is_some());
        status.missed_by_events = discovery.map(|it| saturating_i64(it.files_missed_by_events));
        status.events_token_expires_at = discovery.and_then(token_expiry);
        status.skipped = saturating_i64(special + symlinks + unreadable + vanished + filtered);
    }
    let updates = condition_updates(inputs);
    (status, updates)
}

fn condition_updates(inputs: &StatusInputs<'_>) -> Vec<ConditionUpdate> {
    let listed = listed_condition(inputs);
    let target = inputs.target.map_or_else(|| "the Orchestrator".to_owned(), Target::to_string);
    let unreachable = || format!("{target} does not respond; see its conditions");
    let ready = match inputs.state {
        State::Present(_) if listed.reason == reason::LISTING_FAILED => {
            ConditionUpdate::no(Ready, reason::LISTING_FAILED, listed.message.clone())
        }
        // The first files prove that the location works. A large listing takes hours, and they are scanned meanwhile.
        State::Present(corpus) if listed.reason == reason::LISTING && corpus.files == 0 => {
            ConditionUpdate::no(Ready, reason::LISTING, "waiting for a ScanWorker to list spec.url")
        }
        // Ready stays true at first, because the missing YaraRuleset may be applied only once the Corpus is ready.
        State::Present(corpus) if !corpus.gate_problems.is_empty() => {
            let problems = corpus.gate_problems.join("; ");
            let message = format!("files get no verdict: {problems}{}", notes(inputs.spec, corpus));
            ConditionUpdate::yes(Ready, reason::GATE_HOLDING, truncate(&message))
        }
        State::Present(corpus) => {
            let message = format!("its files are scanned continuously{}", notes(inputs.spec, corpus));
            ConditionUpdate::yes(Ready, reason::AS_EXPECTED, truncate(&message))
        }
        State::Pending => ConditionUpdate::no(Ready, reason::UNKNOWN, "the corpus was sent to the Orchestrator"),
        State::Unreachable => ConditionUpdate::no(Ready, reason::ORCHESTRATOR_UNREACHABLE, unreachable()),
        State::Rejected(cause) => ConditionUpdate::no(Ready, reason::INVALID_SPEC, cause),
        State::NeverSent => ConditionUpdate::yes(
            Ready,
            reason::PAUSED_BY_SPEC,
            "spec.paused is true, so the corpus has not been added to the Orchestrator",
        ),
    };
    let progressing = match inputs.state {
        State::Present(_) if listed.reason == reason::LISTING => {
            ConditionUpdate::yes(Progressing, reason::LISTING, "the first listing is running or waiting for a worker")
        }
        State::Pending | State::Unreachable => {
            ConditionUpdate::yes(Progressing, reason::UNKNOWN, "waiting for the Orchestrator")
        }
        State::Present(_) | State::Rejected(_) | State::NeverSent => {
            ConditionUpdate::no(Progressing, reason::AS_EXPECTED, "")
        }
    };
    let degraded = match inputs.state {
        State::Unreachable => ConditionUpdate::yes(Degraded, reason::ORCHESTRATOR_UNREACHABLE, unreachable()),
        State::Rejected(cause) => ConditionUpdate::yes(Degraded, reason::INVALID_SPEC, cause),
        State::Present(_) if listed.reason == reason::LISTING_FAILED => {
            ConditionUpdate::yes(Degraded, reason::LISTING_FAILED, listed.message.clone())
        }
        State::Present(_) if ready.reason == reason::GATE_HOLDING => {
            ConditionUpdate::yes(Degraded, reason::GATE_HOLDING, ready.message.clone())
        }
        _ if !inputs.missing_datasets.is_empty() => {
            let namespace = if inputs.spec.site_ref.is_some() { "the Site's namespace" } else { "this namespace" };
            let message = format!(
                "spec.datasets: there is no BatchDataset {} in {namespace}; findings lack its data until it is created",
                inputs.missing_datasets.join(", ")
            );
            ConditionUpdate::yes(Degraded, reason::REFERENCE_NOT_FOUND, message)
        }
        State::Present(_) | State::Pending | State::NeverSent => ConditionUpdate::no(Degraded, reason::AS_EXPECTED, ""),
    };
    let mut warnings = Vec::new();
    if let State::Present(corpus) = inputs.state
        && let Some(warning) = no_files_warning(corpus, &listed)
    {
        warnings = health::warning(reason::NO_FILES, truncate(&format!("{warning}{}", notes(inputs.spec, corpus))));
    }
    let paused = match inputs.spec.paused {
        true => ConditionUpdate::yes(
            Paused,
            reason::PAUSED_BY_SPEC,
            "spec.paused is true; changes are not applied, and listings continue",
        ),
        false => ConditionUpdate::no(Paused, reason::AS_EXPECTED, ""),
    };
    [vec![ready, progressing, degraded, paused, listed], warnings].concat()
}

/// Returns the time at which the API token of the last event expires, if the event had one.
fn token_expiry(discovery: &v1::DiscoveryStatus) -> Option<String> {
    let millis = i64::try_from(discovery.token_expires_at_ms).ok().filter(|millis| *millis > 0)?;
    Timestamp::from_millisecond(millis).ok().map(|time| format!("{time:.0}"))
}

/// Returns the notes on archives, events and datasets for the Ready message. Each starts with `; `.
fn notes(spec: &CorpusSpec, corpus: &v1::Corpus) -> String {
    let archives = match (&spec.archives, corpus.archives) {
        (None, None) => "; archives are not opened until spec.archives.enabled is set to true",
        (Some(_), _) | (_, Some(_)) => "",
    };
    let events = match &corpus.discovery {
        Some(it) if !it.events_error.is_empty() => format!("; events are not arriving: {}", it.events_error),
        Some(it) if !it.events_warning.is_empty() => format!("; {}", it.events_warning),
        Some(_) | None => String::new(),
    };
    let shown = corpus.dataset_notes.iter().filter(|note| !note.passing || note.note.starts_with(NOT_SERVED_YET));
    let datasets = shown.map(|note| format!("; dataset {}: {}", note.dataset, note.note));
    let unset = corpus.dataset_state.iter().flat_map(|state| &state.unset_variables).map(unset_variable);
    format!("{archives}{events}{}", datasets.chain(unset).collect::<String>())
}

fn unset_variable(v1::UnsetVariable { variable, rulesets }: &v1::UnsetVariable) -> String {
    let entry = match variable.as_str() {
        "known_good" => "NAME:good",
        "known_bad" => "NAME:bad",
        _ => "a dataset with that field",
    };
    format!(
        "; no dataset sets {variable}, which the rules of {} use: add {entry} to spec.datasets",
        rulesets.join(", ")
    )
}

/// Returns a warning if a complete listing found no file to scan.
fn no_files_warning(corpus: &v1::Corpus, listed: &ConditionUpdate) -> Option<String> {
    if listed.status != Some(true) || corpus.files > 0 {
        return None;
    }
    let (url, skipped) = (&corpus.url, corpus.skipped.unwrap_or_default());
    let none_found = format!("no files were found below {url}; check spec.url, or add files");
    Some(match skipped.filtered {
        0 if skipped == v1::Skipped::default() => none_found,
        0 => format!("{none_found}; {}", listed.message),
        filtered => format!("spec.include and spec.exclude filter out all {filtered} files below {url}"),
    })
}

fn listed_condition(inputs: &StatusInputs<'_>) -> ConditionUpdate {
    match inputs.state {
        State::Present(corpus) if !corpus.listing_error.is_empty() => {
            let error = &corpus.listing_error;
            let remedy = match corpus.listing_cause.as_ref().map(v1::Cause::kind) {
                Some(v1::CauseKind::StorageUnavailable | v1::CauseKind::StorageFailing | v1::CauseKind::DiskFull) => {
                    STORAGE_REMEDY
                }
                _other => remedy(error),
            };
            let message = format!("new files are not discovered: {}{remedy}", truncate(error));
            ConditionUpdate::no(Listed, reason::LISTING_FAILED, message)
        }
        State::Present(corpus) if corpus.last_listed_at_ms.is_some() => {
            let v1::Skipped { special, symlinks, unreadable, vanished, filtered } = corpus.skipped.unwrap_or_default();
            let message = match special + symlinks + unreadable + vanished + filtered {
                0 => "every file below the URL is listed".to_owned(),
                _ => format!(
                    "skipped: {special} special files, {symlinks} links, {unreadable} unreadable, {vanished} deleted \
                     during the listing, {filtered} filtered by spec.include and spec.exclude"
                ),
            };
            ConditionUpdate::yes(Listed, reason::AS_EXPECTED, message)
        }
        State::Present(_) => {
            let message = "the first listing has not finished; it needs a ready ScanWorker";
            ConditionUpdate::no(Listed, reason::LISTING, message)
        }
        State::Pending | State::Unreachable | State::Rejected(_) | State::NeverSent => ConditionUpdate {
            condition: Listed,
            status: None,
            reason: reason::UNKNOWN,
            message: "the Orchestrator has not reported yet".to_owned(),
        },
    }
}

/// Returns a troubleshooting hint for a failed corpus listing. For credential errors, the hint refers to the ScanWorker
/// resources, because workers perform the listing.
fn remedy(error: &str) -> &'static str {
    let contains_any = |codes: &[&str]| codes.iter().any(|code| error.contains(code));
    if contains_any(&["RequestTimeTooSkewed"]) {
        "; check the clocks of the nodes: they differ too much from the object storage's clock"
    } else if contains_any(&["NoSuchBucket", "404 Not Found"]) {
        "; check spec.url"
    } else if contains_any(&["401 Unauthorized", "403 Forbidden"]) {
        "; check the Secret in spec.storage.credentialsSecret of the ScanWorkers, and its permissions"
    } else {
        ""
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use types::ArchiveLimits;

    use std::sync::LazyLock;

    use super::*;
    use crate::tenant_watch::SiteKey;

    static MAIN: LazyLock<Target> = LazyLock::new(|| Target::Orchestrator("main".to_owned()));

    fn spec() -> CorpusSpec {
        let spec =
            json!({"url": "s3://samples/in", "maxFileSize": "1Mi", "listingInterval": "1m", "datasets": ["known"]});
        serde_json::from_value(spec).unwrap()
    }

    fn listed_corpus() -> v1::Corpus {
        v1::Corpus {
            url: "s3://samples/in".into(),
            max_file_bytes: 1 << 20,
            listing_interval_ms: 60_000,
            datasets: vec!["known".into()],
            archives: Some(ArchiveLimits::DEFAULT.into()),
            files: 7,
            bytes: 700,
            segments: 1,
            last_listed_at_ms: Some(1),
            skipped: Some(v1::Skipped { symlinks: 2, ..v1::Skipped::default() }),
            ..v1::Corpus::default()
        }
    }

    fn conditions(state: State<'_>, missing: &[String]) -> String {
        let spec = spec();
        let inputs =
            StatusInputs { spec: &spec, generation: Some(1), target: Some(&MAIN), state, missing_datasets: missing };
        let formatted = |it: ConditionUpdate| {
            let is_true = it.status.map_or("?", |is_true| if is_true { "+" } else { "-" });
            format!("{}{is_true}{}", it.condition, it.reason)
        };
        health::resolved(&status(&inputs).1).into_iter().map(formatted).collect::<Vec<_>>().join(" ")
    }

    fn conditions_in(situation: &str, before: &[crd::Condition], now: Timestamp) -> Vec<crd::Condition> {
        let mut corpus = listed_corpus();
        let note = |note: &str| vec![v1::DatasetNote { dataset: "known".into(), note: note.into(), passing: true }];
        match situation {
            "working" | "no workers" | "no leader" => {}
            "missing bucket" => corpus.listing_error = "404 Not Found (NoSuchBucket)".into(),
            "rejected key" => corpus.listing_error = "403 Forbidden (InvalidAccessKeyId)".into(),
            "first listing" => (corpus.files, corpus.last_listed_at_ms) = (0, None),
            "wrong prefix" => corpus.files = 0,
            "wrong queue" => {
                let (watched_by, events_error) = ("worker-0".into(), "NonExistentQueue".into());
                corpus.discovery = Some(v1::DiscoveryStatus { watched_by, events_error, ..Default::default() });
            }
            "missing gating ruleset" => corpus.gate_problems = vec!["gating ruleset typo does not exist".into()],
            "unserved dataset" => corpus.dataset_notes = note("not served yet (no version); scans wait for it"),
            "dataset outage" => corpus.dataset_notes = note("currently unavailable: timed out"),
            "key loss" => {
                let key_loss = Some(v1::KeyLoss { previous_keys: 9, keys: 2 });
                let datasets = vec![v1::DatasetInUse { dataset: "known".into(), key_loss, ..Default::default() }];
                corpus.dataset_state = Some(v1::CorpusDatasets { datasets, ..Default::default() });
                let mut stall = v1::Stall::default();
                stall.set_work(v1::StalledWork::Scan);
                stall.set_phase(v1::StallPhase::Waiting);
                corpus.stalls = vec![stall];
            }
            other => panic!("unknown situation {other}"),
        }
        let (spec, generation) = (spec(), crate::testing::health::GENERATION);
        let state = if situation == "no leader" { State::Unreachable } else { State::Present(&corpus) };
        let inputs = StatusInputs { spec: &spec, generation, target: Some(&MAIN), state, missing_datasets: &[] };
        let mut updates = status(&inputs).1;
        updates.extend(super::super::dependencies::condition_updates(&corpus, situation == "no workers"));
        health::Upstream::Serving.amend(&mut updates);
        crate::runtime::conditions::merge(crd::Kind::Corpus, before, &updates, generation, now)
    }

    crate::testing::health::health_tests!(Corpus, conditions_in);

    #[test]
    fn unopened_archives_are_noted() {
        let closed = v1::Corpus { archives: None, ..listed_corpus() };
        assert!(ready(&closed).contains("archives are not opened until spec.archives.enabled"));
    }

    #[test]
    fn corpus_of_a_site_must_be_below_an_allowed_prefix() {
        let prefixes = ["s3://samples/red/".to_owned()];
        for url in ["s3://samples/red", "s3://samples/red/mail/"] {
            assert_eq!(check_location(url, Some(&prefixes)), Ok(()), "{url}");
        }
        for url in ["s3://samples", "s3://samples/redder", "s3://samples/red/../blue", "gs://samples/red"] {
            assert!(check_location(url, Some(&prefixes)).unwrap_err().contains("below s3://samples/red/"), "{url}");
            assert_eq!(check_location(url, None), Ok(()), "{url}");
        }
    }

    #[test]
    fn status_names_the_site_instead_of_an_orchestrator() {
        let (spec, state) = (spec(), State::Pending);
        let site = Target::Site(SiteKey { namespace: "shared".to_owned(), name: "main".to_owned() });
        let inputs = StatusInputs { spec: &spec, generation: None, target: Some(&site), state, missing_datasets: &[] };
        let (status, _) = status(&inputs);
        assert_eq!((status.site.as_deref(), status.orchestrator), (Some("shared/main"), None));
    }

    #[test]
    fn status_names_the_orchestrator_once_it_has_the_corpus() {
        let named = |state: State<'_>| {
            let spec = spec();
            let inputs =
                StatusInputs { spec: &spec, generation: Some(1), target: Some(&MAIN), state, missing_datasets: &[] };
            status(&inputs).0.orchestrator.is_some()
        };
        assert!(named(State::Present(&listed_corpus())) && named(State::Pending));
        assert!(!named(State::Unreachable) && !named(State::Rejected("no")) && !named(State::NeverSent));
    }

    #[test]
    fn a_listed_corpus_is_ready() {
        let expected =
            "Ready+AsExpected Progressing-AsExpected Degraded-AsExpected Paused-AsExpected Listed+AsExpected";
        assert_eq!(conditions(State::Present(&listed_corpus()), &[]), expected);
        let new = v1::Corpus { last_listed_at_ms: None, ..listed_corpus() };
        let expected = "Ready+AsExpected Progressing+Listing Degraded-AsExpected Paused-AsExpected Listed-Listing";
        assert_eq!(conditions(State::Present(&new), &[]), expected);
    }

    /// Returns the message of the Ready condition.
    fn ready(corpus: &v1::Corpus) -> String {
        let (spec, state) = (spec(), State::Present(corpus));
        let inputs =
            StatusInputs { spec: &spec, generation: Some(1), target: Some(&MAIN), state, missing_datasets: &[] };
        health::resolved(&status(&inputs).1).into_iter().find(|it| it.condition == Ready).unwrap().message
    }

    #[test]
    fn dataset_warnings_appear_in_the_ready_message() {
        let note = v1::DatasetNote { dataset: "known".into(), note: "it has other keys".into(), passing: false };
        let reported = ready(&v1::Corpus { dataset_notes: vec![note], ..listed_corpus() });
        assert_eq!(reported, "its files are scanned continuously; dataset known: it has other keys");
    }

    #[test]
    fn unset_variable_appears_in_the_ready_message() {
        let unset_variables = vec![v1::UnsetVariable { variable: "known_good".into(), rulesets: vec!["team".into()] }];
        let dataset_state = Some(v1::CorpusDatasets { unset_variables, ..Default::default() });
        assert_eq!(
            ready(&v1::Corpus { dataset_state, ..listed_corpus() }),
            "its files are scanned continuously; no dataset sets known_good, which the rules of team use: add NAME:good \
             to spec.datasets"
        );
    }

    #[test]
    fn of_passing_notes_only_an_awaited_dataset_is_shown() {
        let note = |note: &str| v1::DatasetNote { dataset: "known".into(), note: note.into(), passing: true };
        let dataset_notes = vec![note("timed out"), note("not served yet (no version); scans wait for it")];
        assert_eq!(
            ready(&v1::Corpus { dataset_notes, ..listed_corpus() }),
            "its files are scanned continuously; dataset known: not served yet (no version); scans wait for it"
        );
    }

    #[test]
    fn corpus_without_files_is_ready_with_a_warning() {
        let empty = |skipped| v1::Corpus { files: 0, skipped: Some(skipped), ..listed_corpus() };
        let nothing = empty(v1::Skipped::default());
        let expected = "Ready+NoFiles Progressing-AsExpected Degraded+NoFiles Paused-AsExpected Listed+AsExpected";
        assert_eq!(conditions(State::Present(&nothing), &[]), expected);
        let none_found = "no files were found below s3://samples/in; check spec.url, or add files";
        assert_eq!(ready(&nothing), none_found);
        assert_eq!(
            ready(&empty(v1::Skipped { filtered: 3, ..v1::Skipped::default() })),
            "spec.include and spec.exclude filter out all 3 files below s3://samples/in"
        );
        let unreadable = ready(&empty(v1::Skipped { unreadable: 2, ..v1::Skipped::default() }));
        assert!(unreadable.starts_with(none_found) && unreadable.contains("2 unreadable"), "{unreadable}");
        let unlisted = v1::Corpus { last_listed_at_ms: None, ..nothing };
        assert!(conditions(State::Present(&unlisted), &[]).contains("Degraded-AsExpected"));
    }

    #[test]
    fn holding_gate_is_degraded_and_names_its_ruleset() {
        let gate_problems = vec!["gating ruleset typo does not exist".to_owned()];
        let corpus = v1::Corpus { gate_problems, files: 0, ..listed_corpus() };
        let expected =
            "Ready+GateHolding Progressing-AsExpected Degraded+GateHolding Paused-AsExpected Listed+AsExpected";
        assert_eq!(conditions(State::Present(&corpus), &[]), expected);
        assert_eq!(conditions(State::Present(&corpus), &["known".to_owned()]), expected);
        assert_eq!(ready(&corpus), "files get no verdict: gating ruleset typo does not exist");
    }

    #[test]
    fn expiring_events_token_is_reported() {
        let mut discovery = v1::DiscoveryStatus { events_warning: "it expires".into(), ..Default::default() };
        assert_eq!(token_expiry(&discovery), None);
        discovery.token_expires_at_ms = 1_798_761_600_000;
        assert_eq!(token_expiry(&discovery).as_deref(), Some("2027-01-01T00:00:00Z"));
        let corpus = v1::Corpus { discovery: Some(discovery), ..listed_corpus() };
        assert_eq!(ready(&corpus), "its files are scanned continuously; it expires");
    }

    #[test]
    fn failed_listing_names_the_field_to_check() {
        let reported = |error: &str| ready(&v1::Corpus { listing_error: error.to_owned(), ..listed_corpus() });
        let denied = reported("failed to list objects below \"in\": 403 Forbidden (SignatureDoesNotMatch)");
        assert!(denied.contains("spec.storage.credentialsSecret of the ScanWorkers"), "{denied}");
        let missing = reported("failed to list objects below \"in\": 404 Not Found (NoSuchBucket)");
        assert!(missing.ends_with("; check spec.url"), "{missing}");
        let skewed = reported("failed to list objects below \"in\": 403 Forbidden (RequestTimeTooSkewed)");
        assert!(skewed.contains("check the clocks of the nodes"), "{skewed}");
        assert!(reported("connection refused").ends_with(": connection refused"));

        let listing_cause = Some(v1::Cause { kind: v1::CauseKind::StorageUnavailable.into(), name: String::new() });
        let listing_error = "failed to read object manifests/a: 404 Not Found (NoSuchBucket)".to_owned();
        let outage = ready(&v1::Corpus { listing_error, listing_cause, ..listed_corpus() });
        assert!(outage.ends_with(STORAGE_REMEDY), "{outage}");
    }

    #[test]
    #[ignore = "needs glua; run by `make e2e`"]
    fn argo_cd_reports_corpus_health() {
        let assert_health = |spec: &CorpusSpec, state: State<'_>, health| {
            let inputs = StatusInputs { spec, generation: Some(1), target: Some(&MAIN), state, missing_datasets: &[] };
            crate::testing::argo::assert_health(crd::Kind::Corpus, &status(&inputs).1, health);
        };
        assert_health(&spec(), State::Present(&listed_corpus()), "Healthy");
        assert_health(&spec(), State::Pending, "Progressing");
        assert_health(&spec(), State::Rejected("no"), "Degraded");
        assert_health(&CorpusSpec { paused: true, ..spec() }, State::Present(&listed_corpus()), "Suspended");
    }

    #[test]
    fn failures_appear_in_conditions() {
        let failing = v1::Corpus { listing_error: "no such bucket".into(), ..listed_corpus() };
        let expected =
            "Ready-ListingFailed Progressing-AsExpected Degraded+ListingFailed Paused-AsExpected Listed-ListingFailed";
        assert_eq!(conditions(State::Present(&failing), &[]), expected);
        let expected = "Ready-InvalidSpec Progressing-AsExpected Degraded+InvalidSpec Paused-AsExpected Listed?Unknown";
        assert_eq!(conditions(State::Rejected("no"), &[]), expected);
        let expected = "Ready-OrchestratorUnreachable Progressing+Unknown Degraded+OrchestratorUnreachable Paused-AsExpected \
                        Listed?Unknown";
        assert_eq!(conditions(State::Unreachable, &[]), expected);
        let missing = conditions(State::Present(&listed_corpus()), &["known".to_owned()]);
        assert!(missing.contains("Degraded+ReferenceNotFound") && missing.starts_with("Ready+"), "{missing}");
    }
}
