// Shows the size, the discovery and the settings of a corpus.

import { describeSkipped } from "../hunts/outcomes";
import { formatBytes, formatCount, formatDuration, formatPercent, plural } from "../lib/format";
import { Card, Facts, Stat, Text, Time } from "../ui";
import { formatDatasets } from "./DatasetsField";
import { type Corpus, corpusLocation } from "./queries";

const EVENT_SOURCES = { off: "Off", inotify: "Directory watch (inotify)", sqs: "SQS queue", webhook: "Webhook" };

export function CorpusStats({ corpus }: { corpus: Corpus }) {
  const { files, gone_files, bytes, segments, merging_into_segments: merged } = corpus;
  return (
    <div className="stats">
      <Stat
        label="Files"
        value={formatCount(files)}
        hint={gone_files > 0 && `and ${formatCount(gone_files)} deleted or replaced`}
      />
      <Stat label="Size" value={formatBytes(bytes)} hint={gone_files > 0 && "with deleted and replaced files"} />
      <Stat
        label="Segments"
        value={formatCount(segments)}
        hint={merged > 0 && `merging into about ${formatCount(merged)}`}
      />
      <IndexStat corpus={corpus} />
    </div>
  );
}

function IndexStat({ corpus }: { corpus: Corpus }) {
  const { index_percent, segments, indexed_segments: indexed, outdated_index_segments: outdated } = corpus;
  if (index_percent === 0) return <Stat label="Content index" value="Off" />;
  const upgrade = outdated > 0 ? `, ${formatCount(outdated)} to upgrade` : "";
  return (
    <Stat
      label="Content index"
      value={segments > 0 ? formatPercent(indexed / segments) : "Empty"}
      hint={`${formatCount(indexed)} of ${plural(segments, "segment")} indexed${upgrade}`}
    />
  );
}

export function DiscoveryCard({ corpus }: { corpus: Corpus }) {
  const { discovery, events, last_listed_at, listing_now } = corpus;
  const { ranges, pending_ranges, next_listing_at, last_event_at, token_expires_at } = discovery;
  const interval = formatDuration(corpus.listing_interval_ms / 1000);
  const skipped = describeSkipped(corpus.skipped);
  const hasEvents = events.source !== "off";
  return (
    <Card title="Listing and events">
      <Facts
        items={[
          ["Location", <Text value={corpusLocation(corpus)} mono />],
          ["Last listing", last_listed_at ? <Time value={last_listed_at} /> : "None yet"],
          ["Next listing", listing_now ? "Running now" : nextListing(next_listing_at)],
          ["Interval", corpus.adaptive_listing ? `${interval}, or longer if listings are costly` : interval],
          ranges > 0 && ["Key ranges", `${formatCount(ranges)}, ${formatCount(pending_ranges)} pending`],
          skipped.length > 0 && ["Skipped", skipped.join(", ")],
          ["Change events", EVENT_SOURCES[events.source]],
          events.queue_url ? ["Queue", <Text value={events.queue_url} mono />] : null,
          hasEvents && ["Found by events", plural(discovery.files_from_events, "file")],
          hasEvents && ["Missed by events", plural(discovery.files_missed_by_events, "file")],
          last_event_at !== null && ["Last event", <Time value={last_event_at} />],
          token_expires_at !== null && ["Token expiry", <Time value={token_expires_at} />],
        ]}
      />
    </Card>
  );
}

/** `Time` would show a listing that is due in a few seconds as "just now". */
function nextListing(time: string | null) {
  const isImminent = time !== null && Math.abs(Date.parse(time) - Date.now()) < 60_000;
  return isImminent ? "in under 1m" : <Time value={time} />;
}

export function SettingsCard({ corpus }: { corpus: Corpus }) {
  const { host_pattern, include, exclude, archives, max_container_bytes, index_percent, gating_rulesets } = corpus;
  const hasContainers = archives.enabled && max_container_bytes > 0;
  return (
    <Card title="Settings">
      <Facts
        items={[
          ["Host patterns", host_pattern ? <Text value={host_pattern} mono /> : "None"],
          ["Include", include.length > 0 ? <Patterns patterns={include} /> : "All files"],
          exclude.length > 0 && ["Exclude", <Patterns patterns={exclude} />],
          ["Largest file", formatBytes(corpus.max_file_bytes)],
          ["Archives", describeArchives(archives)],
          hasContainers && ["Largest container", formatBytes(max_container_bytes)],
          hasContainers && corpus.scan_large_files && ["Other large files", "Scanned up to that size"],
          ["Content index", index_percent > 0 ? `${index_percent}% of the corpus's size` : "Off"],
          ["MD5 and SHA-1", corpus.all_hashes ? "For every file" : "For files with findings"],
          ["Read budget", corpus.read_budget ?? "None"],
          ["Gating rulesets", gating_rulesets.join(", ") || "None"],
          ["Datasets", formatDatasets(corpus) || "None"],
          ["Small segments", corpus.compaction ? "Merged in the background" : "Not merged"],
        ]}
      />
    </Card>
  );
}

function Patterns({ patterns }: { patterns: string[] }) {
  return patterns.map((pattern, index) => (
    <div key={index}>
      <Text value={pattern} mono />
    </div>
  ));
}

function describeArchives({ enabled, max_depth, max_members, max_total_bytes }: Corpus["archives"]): string {
  if (!enabled) return "Not opened";
  const limits = [
    max_depth && plural(max_depth, "level"),
    max_members && plural(max_members, "member"),
    max_total_bytes && `${formatBytes(max_total_bytes)} unpacked`,
  ].filter(Boolean);
  return limits.length > 0 ? `Opened, up to ${limits.join(", ")}` : "Opened";
}
