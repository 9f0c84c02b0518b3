//! The options and status of `dragnet corpus` for discovery, compaction, hashes and the content index.

use std::time::Duration;

use anyhow::{Result, bail};
use protocol::v1;
use serde::Serialize;
use types::{EventSource, IndexSpec, Name};

use crate::{
    parse,
    render::{count, one_line, plural, utc},
};

/// The minimum time between listings with `--list-every auto`.
const MIN_AUTO_INTERVAL_MS: u64 = 5_000;

/// The value of `--list-every`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Interval {
    Auto,
    Fixed { ms: u64 },
}

impl Interval {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        if text == "auto" {
            return Ok(Self::Auto);
        }
        let interval = parse::positive_duration(text).map_err(|error| error.to_string())?;
        u64::try_from(interval.as_millis()).map(|ms| Self::Fixed { ms }).map_err(|_| "is too long".to_owned())
    }

    /// Returns the interval in milliseconds, and whether it is adaptive.
    pub(super) fn setting(self) -> (u64, bool) {
        match self {
            Self::Auto => (MIN_AUTO_INTERVAL_MS, true),
            Self::Fixed { ms } => (ms, false),
        }
    }
}

#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Large corpora")]
pub(super) struct FeatureArgs {
    /// Find new files by change events: inotify, webhook, or the URL of an SQS queue. For an existing corpus, omitted
    /// options in this section keep their current values
    #[arg(long, value_name = "SOURCE")]
    events: Option<String>,
    /// Find new files only by listing. This is the default for a new corpus
    #[arg(long, conflicts_with = "events")]
    no_events: bool,
    /// Keep a content index, so that hunts and searches skip most files. PERCENT is the index's size relative to the
    /// corpus, from 2 to 8. It is 4 if no value is given
    #[arg(long, value_name = "PERCENT", num_args = 0..=1, default_missing_value = "4", value_parser = index_size)]
    index: Option<IndexSpec>,
    /// Keep no content index, and discard an existing one. This is the default for a new corpus
    #[arg(long, conflicts_with = "index")]
    no_index: bool,
    /// Merge small segments in the background. This is the default for a new corpus
    #[arg(long)]
    compaction: bool,
    /// Never merge segments
    #[arg(long, conflicts_with = "compaction")]
    no_compaction: bool,
    /// Store the MD5 and SHA-1 of every file and archive member, for `dragnet lookup` and lists of hashes. Existing
    /// files are read once more, in the background. This is the default for a new corpus
    #[arg(long)]
    all_hashes: bool,
    /// Store MD5 and SHA-1 only for files with findings, and keep those already stored. This saves CPU time in
    /// each file's first scan
    #[arg(long, conflicts_with = "all_hashes")]
    no_all_hashes: bool,
    /// Hold new rules for a curator's approval if they would read more than this from existing files: a size such as
    /// 500GiB, a share such as 2%, or none. A new corpus has none
    #[arg(long, value_name = "LIMIT", value_parser = parse::read_budget)]
    read_budget: Option<String>,
    /// The part of a path that names the host, such as '{host}/', 'collections/*/{host}/' or
    /// 'Collection-{host}-????-??-??T*.zip', or none. A change needs no rescan
    #[arg(long, value_name = "PATTERN", value_parser = parse::host_pattern)]
    host_pattern: Option<String>,
    /// Give each file a verdict from this ruleset; see `dragnet verdict`. May be repeated, and replaces the earlier
    /// gating rulesets. Requires the curator role
    #[arg(long = "gating-ruleset", value_name = "NAME")]
    gating_rulesets: Vec<Name>,
    /// Turn verdicts off, and discard the undelivered ones. Existing tags stay
    #[arg(long, conflicts_with = "gating_rulesets")]
    no_gating_rulesets: bool,
}

fn index_size(text: &str) -> Result<IndexSpec, String> {
    IndexSpec::new(text.strip_suffix('%').unwrap_or(text).parse().unwrap_or(0))
}

impl FeatureArgs {
    /// Returns whether any option that [`Settings::summary`] covers was given.
    pub(super) fn is_set(&self) -> bool {
        self.turns_on() || self.no_events || self.no_index || self.compaction
    }

    fn turns_on(&self) -> bool {
        self.events.is_some() || self.index.is_some() || self.no_compaction
    }

    /// Returns the event source to request, or `None` to keep the current one.
    pub(super) fn events(&self) -> Result<Option<v1::EventSource>> {
        // Parse `--events` here instead of in clap. clap's error would print the URL, which may contain a password.
        let source = match self.events.as_deref().map(str::parse::<EventSource>).transpose() {
            Ok(source) => source,
            Err(error) => bail!("invalid value for --events: {error}"),
        };
        Ok((source.is_some() || self.no_events).then(|| source.as_ref().into()))
    }

    pub(super) fn index_percent(&self) -> Option<u32> {
        self.index.map(|index| index.percent.into()).or(self.no_index.then_some(0))
    }

    pub(super) fn no_compaction(&self) -> Option<bool> {
        (self.compaction || self.no_compaction).then_some(self.no_compaction)
    }

    pub(super) fn all_hashes(&self) -> Option<bool> {
        (self.all_hashes || self.no_all_hashes).then_some(self.all_hashes)
    }

    pub(super) fn read_budget(&self) -> Option<String> {
        self.read_budget.clone()
    }

    pub(super) fn host_pattern(&self) -> Option<String> {
        self.host_pattern.clone()
    }

    pub(super) fn gating_rulesets(&self) -> Option<v1::StringList> {
        (self.no_gating_rulesets || !self.gating_rulesets.is_empty()).then(|| self.gating_rulesets.iter().collect())
    }

    /// Warns about the gating rulesets that do not exist. A misspelled name would keep every new file pending.
    pub(super) async fn warn_about_unknown_rulesets(&self, cluster: &client::Cluster) {
        // The corpus is saved by now, so a failed lookup must not fail the command.
        if !self.gating_rulesets.is_empty()
            && let Ok(rulesets) = cluster.rulesets().await
        {
            let exists =
                |name: &Name| rulesets.iter().any(|it| client::names::has_name(it.key.as_ref(), name.as_str()));
            for name in self.gating_rulesets.iter().filter(|name| !exists(name)) {
                crate::report::notify(format!(
                    "warning: ruleset {name} does not exist; no file becomes clean until you push it"
                ));
            }
        }
    }

    /// Fails if the cluster ignored an option, as older releases do.
    pub(super) fn confirm_support(&self, settings: &Settings) -> Result<()> {
        if !self.gating_rulesets.is_empty() && settings.gating_rulesets.is_empty() {
            bail!("the corpus was saved, but the cluster's release has no verdicts; upgrade the cluster");
        }
        if self.host_pattern.as_ref().is_some_and(|pattern| !pattern.is_empty()) && settings.host_pattern.is_none() {
            bail!(
                "the corpus was saved, but the cluster's release does not support --host-pattern; upgrade the cluster"
            );
        }
        if self.read_budget.as_ref().is_some_and(|budget| !budget.is_empty()) && settings.read_budget.is_none() {
            bail!(
                "the corpus was saved, but the cluster's release does not support --read-budget; upgrade the cluster"
            );
        }
        if self.all_hashes && !settings.all_hashes {
            bail!("the corpus was saved, but the cluster's release does not support --all-hashes; upgrade the cluster");
        }
        Ok(())
    }

    /// Returns a warning if a new corpus did not get the default of storing all hashes.
    pub(super) fn hashes_warning(&self, name: &Name, response: &v1::PutCorpusResponse) -> Option<String> {
        let is_off = response.features.as_ref().is_some_and(|features| !features.all_hashes);
        (response.created && is_off && !self.no_all_hashes).then(|| {
            format!(
                "warning: only files with findings get an MD5 and a SHA-1, because a member may run an older release; \
                 after the upgrade, run `dragnet corpus set {name} --all-hashes`"
            )
        })
    }

    /// Returns the corpus's settings from the cluster's response. Fails if the user enabled a feature that the
    /// cluster's release does not support.
    pub(super) fn confirmed(&self, response: &v1::PutCorpusResponse) -> Result<Settings> {
        if response.features.is_none() && self.turns_on() {
            bail!(
                "the corpus was saved, but the cluster's release does not support events, content indexes or \
                 compaction; upgrade the cluster to use them"
            );
        }
        let settings = Settings::new(response.features.as_ref());
        self.confirm_support(&settings)?;
        Ok(settings)
    }
}

/// A corpus's settings as `--json` prints them.
#[derive(Debug, Default, PartialEq, Eq, Serialize)]
pub(super) struct Settings {
    /// Whether the listing interval adapts to the duration of a listing. If true, `listing_interval_ms` is the minimum
    /// interval.
    pub(super) adaptive_listing: bool,
    /// The value of `--events`, or null.
    pub(super) events: Option<String>,
    pub(super) index_percent: Option<u32>,
    pub(super) compaction: bool,
    pub(super) all_hashes: bool,
    pub(super) read_budget: Option<String>,
    pub(super) host_pattern: Option<String>,
    pub(super) gating_rulesets: Vec<String>,
}

impl Settings {
    /// Creates the settings from the corpus features that the cluster reports. `features` is `None` if the cluster's
    /// release is too old to report any.
    pub(super) fn new(features: Option<&v1::CorpusFeatures>) -> Self {
        features.map_or_else(Self::default, |features| Self {
            adaptive_listing: features.adaptive_listing,
            events: features.events.as_ref().and_then(|it| it.to_source().ok()?).map(|it| it.to_string()),
            index_percent: Some(features.index_percent).filter(|percent| *percent > 0),
            compaction: !features.no_compaction,
            all_hashes: features.all_hashes,
            read_budget: protocol::non_empty(features.read_budget.clone()),
            host_pattern: protocol::non_empty(features.host_pattern.clone()),
            gating_rulesets: features.gating_rulesets.clone(),
        })
    }

    /// Describes the time between listings.
    pub(super) fn interval(&self, listing_interval_ms: u64) -> String {
        let interval = Duration::from_millis(listing_interval_ms);
        if self.adaptive_listing {
            format!("at an adaptive interval of at least {interval:?}")
        } else {
            format!("every {interval:?}")
        }
    }

    /// Describes all settings in one line.
    pub(super) fn summary(&self, listing_interval_ms: u64) -> String {
        let (interval, events, index) = (self.interval(listing_interval_ms), self.events(), self.index());
        format!("listed {interval}; events {events}; index {index}; compaction {}", on_or_off(self.compaction))
    }

    /// Describes the hashes that are stored.
    pub(super) fn hashes(&self) -> &'static str {
        if self.all_hashes { "SHA-256, SHA-1 and MD5" } else { "SHA-256; also SHA-1 and MD5 for files with findings" }
    }

    fn events(&self) -> String {
        self.events.as_deref().map_or_else(|| "off".to_owned(), |source| one_line(source).to_string())
    }

    fn index(&self) -> String {
        self.index_percent.map_or_else(|| "off".to_owned(), |percent| format!("{percent}%"))
    }
}

/// A corpus's settings and their status, as `--json` prints them.
#[derive(Debug, Serialize)]
pub(super) struct Status {
    #[serde(flatten)]
    pub(super) settings: Settings,
    next_listing_at_ms: Option<u64>,
    ranges: u32,
    pending_ranges: u32,
    files_from_events: u64,
    files_missed_by_events: u64,
    queued_keys: u64,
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
        Self {
            settings: Settings::new(corpus.features.as_ref()),
            next_listing_at_ms: Some(discovery.next_listing_at_ms).filter(|at| *at > 0 && !corpus.listing_now),
            ranges: discovery.ranges,
            pending_ranges: discovery.pending_ranges,
            files_from_events: discovery.files_from_events,
            files_missed_by_events: discovery.files_missed_by_events,
            queued_keys: discovery.queued_keys,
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
        }
    }

    /// Formats the status as lines for `corpus show`. `segments` is the corpus's number of segments.
    pub(super) fn lines(&self, segments: u32) -> Vec<String> {
        let settings = &self.settings;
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
        lines.push(format!("events       {}{}", settings.events(), self.event_details()));
        if let Some(at) = self.last_event_at_ms {
            let expiry = self.token_expires_at_ms.map(|at| format!("; its API token is valid until {}", utc(at)));
            lines.push(format!("last event   {}{}", utc(at), expiry.unwrap_or_default()));
        }
        let mut indexed =
            format!("; {} of {}", count(self.indexed_segments.into()), plural(segments.into(), "segment"));
        if self.outdated_index_segments > 0 {
            indexed += &format!(", {} to upgrade", count(self.outdated_index_segments.into()));
        }
        lines.push(format!("index        {}{}", settings.index(), settings.index_percent.map_or("", |_| &indexed)));
        let dropped = format!("; {} merged or expired", plural(self.dropped_segments.into(), "segment"));
        let dropped = if self.dropped_segments > 0 { &dropped } else { "" };
        let merging = format!("; merging into about {}", plural(self.merging_into_segments.into(), "segment"));
        let merging = if self.merging_into_segments > 0 { &merging } else { "" };
        lines.push(format!("compaction   {}{dropped}{merging}", on_or_off(settings.compaction)));
        lines.push(format!("hashes       {}", settings.hashes()));
        lines.extend(settings.read_budget.iter().map(|budget| format!("read budget  {budget} per ruleset version")));
        lines.extend(settings.host_pattern.iter().map(|pattern| format!("host pattern {}", one_line(pattern))));
        if !settings.gating_rulesets.is_empty() {
            lines.push(format!("gated by     {}", settings.gating_rulesets.join(", ")));
        }
        if let Some(index) = self.hash_index {
            let (covered, runs) = (count(index.segments.into()), plural(index.runs.into(), "run"));
            lines.push(format!("hash index   {covered} of {} in {runs}", plural(segments.into(), "segment")));
        }
        lines.extend(self.events_warning.iter().map(|text| format!("warning      events: {}", one_line(text))));
        lines.extend(self.events_error.iter().map(|error| format!("failed       events: {}", one_line(error))));
        lines
    }

    fn event_details(&self) -> String {
        if self.settings.events.is_none() {
            return String::new();
        }
        let watcher =
            self.watched_by.as_ref().map_or_else(String::new, |name| format!(", watched by {}", one_line(name)));
        let (found, missed) = (plural(self.files_from_events, "file"), count(self.files_missed_by_events));
        format!("{watcher}; {found} found, {missed} only by listings, {} queued", count(self.queued_keys))
    }
}

fn on_or_off(is_on: bool) -> &'static str {
    if is_on { "on" } else { "off" }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct CommandLine {
        #[command(flatten)]
        features: FeatureArgs,
    }

    fn parse(options: &str) -> Result<FeatureArgs> {
        Ok(CommandLine::try_parse_from(["corpus"].into_iter().chain(options.split_whitespace()))?.features)
    }

    fn request(options: &str) -> Result<(Option<v1::EventSourceKind>, Option<u32>, Option<bool>)> {
        let args = parse(options)?;
        Ok((args.events()?.map(|it| it.kind()), args.index_percent(), args.no_compaction()))
    }

    #[test]
    fn options_change_only_what_they_name() {
        use v1::EventSourceKind::{Sqs, Unspecified};
        assert_eq!(request("").unwrap(), (None, None, None));
        assert_eq!(request("--index").unwrap(), (None, Some(4), None));
        assert_eq!(request("--index 8% --no-compaction").unwrap(), (None, Some(8), Some(true)));
        assert_eq!(request("--events https://sqs.test/1/q").unwrap(), (Some(Sqs), None, None));
        assert_eq!(request("--no-events --no-index --compaction").unwrap(), (Some(Unspecified), Some(0), Some(false)));
        assert_eq!(["auto", "2s"].map(Interval::parse), [Ok(Interval::Auto), Ok(Interval::Fixed { ms: 2_000 })]);
    }

    #[test]
    fn invalid_options_are_rejected() {
        for (options, expected) in [
            ("--index 9", "2 to 8 percent"),
            ("--index much", "2 to 8 percent"),
            ("--index --no-index", "cannot be used with"),
            ("--events kafka", "expected webhook, inotify"),
            ("--events https://ada:hunter2@sqs.test/1/q", "password"),
        ] {
            let error = request(options).unwrap_err().to_string();
            assert!(error.contains(expected) && !error.contains("hunter2"), "{options}: {error}");
        }
    }

    #[test]
    fn older_cluster_is_reported() {
        let response = v1::PutCorpusResponse::default();
        assert!(
            parse("--index").unwrap().confirmed(&response).unwrap_err().to_string().contains("upgrade the cluster")
        );
        let error = parse("--all-hashes").unwrap().confirmed(&response).unwrap_err();
        assert!(error.to_string().contains("does not support --all-hashes"), "{error}");
        assert_eq!(parse("--no-index").unwrap().confirmed(&response).unwrap(), Settings::default());
    }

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
        let mut lines = Status::new(&corpus).lines(7);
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
