// One hunt: its progress, its receipt and the files of the selected part.

import { Braces, Database, RotateCw, SearchX } from "lucide-react";
import { useState } from "react";

import { corpusPage } from "../corpora/queries";
import { formatBytes, formatCount, formatDuration, formatPercent, plural } from "../lib/format";
import { useUrlParams } from "../lib/url";
import { Reads } from "../rules/Reads";
import { Button, Card, ConfirmDialog, EmptyState, LinkButton, Notice, Page, Query, Stat, Text, Time } from "../ui";
import { isPart, PartCard, partToShow } from "./PartCard";
import { describeSkipped, progress, receiptParts } from "./outcomes";
import { type Hunt, useLiveHunts, useRescan } from "./queries";
import { Receipt } from "./Receipt";
import { HuntBadge, LiveStatus } from "./Status";

const CRUMBS = [{ label: "Hunts", to: "/hunts" }];

export function HuntPage({ ruleset, corpus }: { ruleset: string; corpus: string }) {
  const { hunts, connection } = useLiveHunts();
  const hunt = hunts.data?.find((hunt) => hunt.ruleset === ruleset && hunt.corpus === corpus);
  const meta = hunt && (
    <>
      <span className="muted num">v{hunt.version}</span>
      <HuntBadge hunt={hunt} />
    </>
  );
  const actions = (
    <>
      <LiveStatus connection={connection} />
      {hunt && <Actions hunt={hunt} />}
    </>
  );
  const missing = (
    <EmptyState
      icon={SearchX}
      title="This hunt does not exist"
      action={<LinkButton to="/hunts">Show all hunts</LinkButton>}
    >
      The ruleset may no longer select this corpus, or the corpus was removed.
    </EmptyState>
  );
  return (
    <Page title={`${ruleset} in ${corpus}`} crumbs={CRUMBS} meta={meta} actions={actions}>
      <Query query={hunts}>{() => (hunt ? <Details hunt={hunt} /> : missing)}</Query>
    </Page>
  );
}

function Actions({ hunt }: { hunt: Hunt }) {
  const [confirming, setConfirming] = useState(false);
  const { allowed, rescan } = useRescan(hunt);
  const close = () => setConfirming(false);
  return (
    <>
      <LinkButton icon={Braces} to={`/rules/${hunt.ruleset}`}>
        Open rules
      </LinkButton>
      <LinkButton icon={Database} to={corpusPage(hunt.corpus)}>
        Open corpus
      </LinkButton>
      {allowed && (
        <Button icon={RotateCw} onClick={() => setConfirming(true)}>
          Rescan all
        </Button>
      )}
      {confirming && (
        <ConfirmDialog
          title="Rescan every file?"
          action="Rescan all"
          variant="primary"
          request={rescan}
          onConfirm={() => rescan.mutate("all", { onSuccess: close })}
          onClose={close}
        >
          Every rule runs again on {plural(hunt.files, "file")} ({formatBytes(hunt.bytes)}). Findings stay visible until
          new ones replace them.
        </ConfirmDialog>
      )}
    </>
  );
}

function Details({ hunt }: { hunt: Hunt }) {
  const [params, update] = useUrlParams();
  const wanted = params.get("outcome") ?? "";
  const part = isPart(wanted) ? partToShow(hunt, wanted) : receiptParts(hunt)[0]?.outcome;
  const select = (outcome: string) => update({ outcome }, { replace: true });
  return (
    <>
      {/* `Reads` shows the held rules, with their estimate. */}
      {hunt.warnings
        .filter((warning) => !warning.includes("exceeds its read budget"))
        .map((warning) => (
          <Notice key={warning} tone="warning">
            <Text value={warning} />
          </Notice>
        ))}
      <Reads key={hunt.held_rules} ruleset={hunt.ruleset} version={hunt.version} corpus={hunt.corpus} />
      <Progress hunt={hunt} />
      <Card title="Receipt" actions={<span className="hunts-total muted num">{plural(hunt.files, "file")}</span>}>
        <Receipt hunt={hunt} selected={part} onSelect={select} />
        {hunt.files === 0 && <p className="muted">No files have been listed in this corpus yet.</p>}
        <Footnotes hunt={hunt} onShowPartial={() => select("partial")} />
      </Card>
      {part && <PartCard key={part} hunt={hunt} part={part} />}
    </>
  );
}

function Progress({ hunt }: { hunt: Hunt }) {
  const { bytes_per_second: rate, files_per_second: fileRate, seconds_left: eta, waiting_reason: waiting } = hunt;
  const unchecked = hunt.dataset_check.unchecked_files;
  const done = `${formatBytes(hunt.done_bytes + hunt.uncommitted_bytes)} of ${formatBytes(hunt.bytes)}`;
  const started = (
    <>
      Started <Time value={hunt.started_at} />
    </>
  );
  return (
    <div className="stats">
      <Stat
        label="Progress"
        value={formatPercent(progress(hunt))}
        hint={unchecked > 0 ? `${plural(unchecked, "file")} unchecked` : done}
      />
      <Stat
        label="Findings"
        value={formatCount(hunt.findings)}
        hint={hunt.held_rules > 0 ? "without the held rules" : `in ${plural(hunt.outcomes.matched, "file")}`}
      />
      <Stat
        label="Rate"
        value={hunt.state !== "running" ? "Idle" : rate === null ? "–" : `${formatBytes(rate)}/s`}
        hint={
          waiting ? (
            <Text value={waiting} />
          ) : fileRate === null ? (
            RATE_HINTS[hunt.listing_overdue_since ? "overdue" : hunt.state]
          ) : (
            `${formatCount(fileRate)} files/s`
          )
        }
      />
      {hunt.state === "caught_up" ? (
        <Stat label="Caught up" value={<Time value={hunt.caught_up_at} />} hint={started} />
      ) : (
        <Stat label="Time left" value={eta === null ? "–" : formatDuration(eta)} hint={started} />
      )}
    </div>
  );
}

const RATE_HINTS = {
  running: "Measuring",
  caught_up: "New files are scanned as they arrive",
  overdue: "New files wait for the next listing",
  paused: "The ruleset is paused",
  retired: "The ruleset is retired",
};

const RESCAN_NOTES = {
  waiting:
    "This release opens more file formats. Earlier results are rescanned once all orchestrators and workers are " +
    "upgraded, the corpus can be listed, and the hunt is active",
  running: "This release opens more file formats. Earlier results are being rescanned at background priority",
};

/** Names the files that the bar counts although their scan was incomplete, and the entries that it does not count. */
function Footnotes({ hunt, onShowPartial }: { hunt: Hunt; onShowPartial: () => void }) {
  const { partial_files, index_excluded, skipped, archives, bucket_requests, bucket_bytes, formats_rescan } = hunt;
  const uncounted = describeSkipped(skipped);
  const counts = partial_files + index_excluded + bucket_bytes + uncounted.length + (archives?.files ?? 0);
  if (counts + hunt.reused_files + hunt.packed_programs === 0 && !formats_rescan) return null;
  return (
    <p className="hunts-footnotes muted small">
      {partial_files > 0 && (
        <button type="button" className="link" onClick={onShowPartial}>
          {plural(partial_files, "file was", "files were")} only partly scanned
        </button>
      )}
      {formats_rescan && <span>{RESCAN_NOTES[formats_rescan]}</span>}
      {index_excluded > 0 && (
        <span>The content index excluded {plural(index_excluded, "clean file")} without reading</span>
      )}
      {hunt.reused_files > 0 && <span>{plural(hunt.reused_files, "file")} got the result of an identical file</span>}
      {archives && archives.files > 0 && (
        <span>
          Includes {plural(archives.files, "archive")} with {plural(archives.members, "scanned member")}
        </span>
      )}
      {hunt.packed_programs > 0 && (
        <span>
          Includes {plural(hunt.packed_programs, "UPX-packed program")}; rules see the contents only after{" "}
          <code>upx -d</code>
        </span>
      )}
      {bucket_bytes > 0 && (
        <span>
          Read {formatBytes(bucket_bytes)} from the bucket in {plural(bucket_requests, "request")}
        </span>
      )}
      {uncounted.length > 0 && <span>Skipped and not counted: {uncounted.join(", ")}</span>}
    </p>
  );
}
