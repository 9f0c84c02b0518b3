//! A corpus's settings and their status, as `dragnet corpus` prints them.

use client::corpora::CorpusSettings;
use protocol::v1;
use serde::Serialize;
use types::{ArchiveLimits, CorpusSpec};

use super::join_names;
use crate::render::{count, one_line, plural, utc};

/// A corpus's settings as `--json` prints them. The fields besides `common` are null if they are off.
#[derive(Debug, Serialize)]
pub(super) struct Settings {
    #[serde(flatten)]
    common: CorpusSettings,
    archives: Option<ArchiveLimits>,
    events: Option<String>,
    index_percent: Option<u8>,
}

impl From<CorpusSpec> for Settings {
    fn from(spec: CorpusSpec) -> Self {
        let events = spec.events.as_ref().map(ToString::to_string);
        let archives = spec.archives.map(ArchiveLimits::without_containers);
        Self { archives, events, index_percent: spec.index.map(|it| it.percent), common: spec.into() }
    }
}

/// A corpus's settings and their status, as `--json` prints them.
#[derive(Debug, Serialize)]
pub(super) struct Status {
    #[serde(flatten)]
    settings: Settings,
    next_listing_at_ms: Option<u64>,
    ranges: u32,
    pending_ranges: u32,
    files_from_events: u64,
    files_missed_by_events: u64,
    queued_keys: u64,
    /// Number of files whose rescans are backed off.
    changing_files: u64,
    watched_by: Option<String>,
    events_error: Option<String>,
    events_warning: Option<String>,
    last_event_at_ms: Option<u64>,
    token_expires_at_ms: Option<u64>,
    indexed_segments: u32,
    outdated_index_segments: u32,
    dropped_segments: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    hash_index: Option<HashIndex>,
    merging_into_segments: u32,
    gate_problems: Vec<String>,
    /// Descriptions of the work that is due and has not advanced.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    stalls: Vec<String>,
}

/// See [`v1::HashIndexStatus`].
#[derive(Clone, Copy, Debug, Serialize)]
struct HashIndex {
    segments: u32,
    runs: u32,
    caught_up: bool,
}

impl Status {
    pub(super) fn new(corpus: &v1::Corpus) -> Self {
        let discovery = corpus.discovery.clone().unwrap_or_default();
        let name = client::names::key_name(corpus.key.as_ref());
        Self {
            settings: corpus.spec().into(),
            next_listing_at_ms: Some(discovery.next_listing_at_ms).filter(|at| *at > 0 && !corpus.listing_now),
            ranges: discovery.ranges,
            pending_ranges: discovery.pending_ranges,
            files_from_events: discovery.files_from_events,
            files_missed_by_events: discovery.files_missed_by_events,
            queued_keys: discovery.queued_keys,
            changing_files: discovery.changing_files,
            watched_by: Some(discovery.watched_by).filter(|worker| !worker.is_empty()),
            events_error: Some(discovery.events_error).filter(|error| !error.is_empty()),
            events_warning: Some(discovery.events_warning).filter(|warning| !warning.is_empty()),
            last_event_at_ms: Some(discovery.last_event_at_ms).filter(|at| *at > 0),
            token_expires_at_ms: Some(discovery.token_expires_at_ms).filter(|at| *at > 0),
            indexed_segments: corpus.indexed_segments,
            outdated_index_segments: corpus.outdated_index_segments,
            dropped_segments: corpus.dropped_segments,
            hash_index: corpus.hash_index.map(|v1::HashIndexStatus { segments, runs, caught_up }| HashIndex {
                segments,
                runs,
                caught_up,
            }),
            merging_into_segments: corpus.merging_into_segments,
            gate_problems: corpus.gate_problems.clone(),
            stalls: (corpus.stalls.iter().map(|stall| stall.describe(name)))
                .chain(corpus.outlived_scan.map(|scan| scan.describe(name)))
                .collect(),
        }
    }

    /// Formats the status as lines for `corpus show`. `segments` is the corpus's number of segments.
    pub(super) fn lines(&self, settings: &CorpusSpec, segments: u32) -> Vec<String> {
        let mut lines = Vec::new();
        if let Some(at) = self.next_listing_at_ms.filter(|_| settings.adaptive_listing) {
            lines.push(format!("next listing {}", utc(at)));
        }
        if self.ranges > 0 {
            lines.push(format!(
                "key ranges   {}, {} pending",
                count(self.ranges.into()),
                count(self.pending_ranges.into())
            ));
        }
        lines.push(format!("events       {}", self.events()));
        if let Some(at) = self.last_event_at_ms {
            let expiry = self.token_expires_at_ms.map(|at| format!("; its API token is valid until {}", utc(at)));
            lines.push(format!("last event   {}{}", utc(at), expiry.unwrap_or_default()));
        }
        let mut indexed =
            format!("; {} of {}", count(self.indexed_segments.into()), plural(segments.into(), "segment"));
        if self.outdated_index_segments > 0 {
            indexed += &format!(", {} to upgrade", count(self.outdated_index_segments.into()));
        }
        let index = settings.index.map(|index| format!("{}%{indexed}", index.percent));
        lines.push(format!("index        {}", index.as_deref().unwrap_or("off")));
        let dropped = format!("; {} merged or expired", plural(self.dropped_segments.into(), "segment"));
        let dropped = if self.dropped_segments > 0 { &dropped } else { "" };
        let merging = format!("; merging into about {}", plural(self.merging_into_segments.into(), "segment"));
        let merging = if self.merging_into_segments > 0 { &merging } else { "" };
        lines.push(format!("compaction   {}{dropped}{merging}", on_or_off(!settings.no_compaction)));
        let hashes =
            if settings.all_hashes { ", SHA-1 and MD5" } else { "; also SHA-1 and MD5 for files with findings" };
        lines.push(format!("hashes       SHA-256{hashes}"));
        lines.extend(settings.read_budget.iter().map(|budget| format!("read budget  {budget} per ruleset version")));
        lines.extend(settings.host_pattern.iter().map(|it| format!("host pattern {}", one_line(&it.summary()))));
        if !settings.gating_rulesets.is_empty() {
            lines.push(format!("gated by     {}", join_names(&settings.gating_rulesets)));
        }
        lines.extend(self.gate_problems.iter().map(|problem| format!("holding      {}", one_line(problem))));
        if self.changing_files > 0 {
            lines.push(format!("backed off   {}", client::findings::incomplete::changing_files(self.changing_files)));
        }
        lines.extend(self.stalls.iter().map(|stall| format!("stalled      {}", one_line(stall))));
        if let Some(index) = self.hash_index {
            let (covered, runs) = (count(index.segments.into()), plural(index.runs.into(), "run"));
            lines.push(format!("hash index   {covered} of {} in {runs}", plural(segments.into(), "segment")));
        }
        lines.extend(self.events_warning.iter().map(|text| format!("warning      events: {}", one_line(text))));
        lines.extend(self.events_error.iter().map(|error| format!("failed       events: {}", one_line(error))));
        lines
    }

    fn events(&self) -> String {
        let Some(source) = self.settings.events.as_deref().map(one_line) else { return "off".to_owned() };
        let watcher =
            self.watched_by.as_ref().map_or_else(String::new, |name| format!(", watched by {}", one_line(name)));
        let (found, missed) = (plural(self.files_from_events, "file"), count(self.files_missed_by_events));
        format!("{source}{watcher}; {found} found, {missed} only by listings, {} queued", count(self.queued_keys))
    }
}

pub(super) fn on_or_off(is_on: bool) -> &'static str {
    if is_on { "on" } else { "off" }
}

#[cfg(test)]
mod tests {
    use types::EventSource;

    use super::*;

    #[test]
    fn status_shows_progress_and_escapes_errors() {
        let events = Some(Some(&EventSource::Inotify).into());
        let discovery = v1::DiscoveryStatus {
            ranges: 12,
            pending_ranges: 3,
            files_from_events: 40,
            files_missed_by_events: 2,
            watched_by: "w1".into(),
            events_warning: "the token\nexpires".into(),
            events_error: "a\x1b[2Jb".into(),
            ..Default::default()
        };
        let features = Some(v1::CorpusFeatures { events, index_percent: 4, ..Default::default() });
        let corpus = v1::Corpus { features, discovery: Some(discovery), indexed_segments: 5, ..Default::default() };
        let mut lines = Status::new(&corpus).lines(&corpus.spec(), 7);
        assert!(lines.pop().is_some_and(|line| line.starts_with("failed       events: a") && !line.contains('\x1b')));
        let expected = [
            "key ranges   12, 3 pending",
            "events       inotify, watched by w1; 40 files found, 2 only by listings, 0 queued",
            "index        4%; 5 of 7 segments",
            "compaction   on",
            "hashes       SHA-256; also SHA-1 and MD5 for files with findings",
            r"warning      events: the token\nexpires",
        ];
        assert_eq!(lines, expected);
    }
}
