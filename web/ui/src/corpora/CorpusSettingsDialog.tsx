// Changes how a corpus is filtered, enriched, gated, indexed, hashed, discovered and compacted.

import { useMutation } from "@tanstack/react-query";
import { useState } from "react";

import { api, API_ROOT, queryClient, unwrap } from "../api/client";
import { HostPatternField } from "../hosts/HostPatternField";
import { useForm, words } from "../lib/form";
import { formatDuration } from "../lib/format";
import { useTenant } from "../session/tenant";
import { Button, Checkbox, Dialog, ErrorNotice, Field, toast } from "../ui";
import { DatasetsField, formatDatasets, parseDatasets } from "./DatasetsField";
import { GatingRulesetsField } from "./GatingRulesetsField";
import type { Corpus } from "./queries";
import { ScopeFields, useScope } from "./ScopeFields";

const INDEX_PERCENTS = [2, 3, 4, 5, 6, 7, 8];

export function CorpusSettingsDialog({ corpus, onClose }: { corpus: Corpus; onClose: () => void }) {
  const { tenant } = useTenant();
  const { name, url, listing_interval_ms } = corpus;
  // `corpus` is refreshed while the dialog is open. An untouched field must not undo another user's change.
  const [initial] = useState(() => ({
    index: String(corpus.index_percent),
    source: corpus.events.source,
    queue: corpus.events.queue_url ?? "",
    adaptive: corpus.adaptive_listing,
    compaction: corpus.compaction,
    allHashes: corpus.all_hashes,
    readBudget: corpus.read_budget ?? "",
    hostPattern: corpus.host_pattern ?? "",
    datasets: formatDatasets(corpus),
    gating: corpus.gating_rulesets.join(", "),
  }));
  const { values, set, text, flag } = useForm(() => initial);
  const scope = useScope(words(values.gating).length > 0, corpus);

  const save = useMutation({
    mutationFn: () => {
      const changed = (key: keyof typeof initial) => values[key] !== initial[key];
      const events = { source: values.source, queue_url: values.source === "sqs" ? values.queue.trim() : undefined };
      const body = {
        ...scope.changes,
        ...(changed("datasets") ? parseDatasets(values.datasets) : {}),
        index_percent: changed("index") ? Number(values.index) : undefined,
        events: changed("source") || changed("queue") ? events : undefined,
        adaptive_listing: changed("adaptive") ? values.adaptive : undefined,
        compaction: changed("compaction") ? values.compaction : undefined,
        all_hashes: changed("allHashes") ? values.allHashes : undefined,
        host_pattern: changed("hostPattern") ? values.hostPattern.trim() : undefined,
        read_budget: changed("readBudget") ? values.readBudget.trim() || "none" : undefined,
        gating_rulesets: changed("gating") ? words(values.gating) : undefined,
      };
      return unwrap(api.PATCH("/tenants/{tenant}/corpora/{name}", { params: { path: { tenant, name } }, body }));
    },
    onSuccess: async ({ warnings = [] }) => {
      await queryClient.invalidateQueries({ queryKey: [tenant, "corpora"] });
      void queryClient.invalidateQueries({ queryKey: [tenant, "findings"] });
      void queryClient.invalidateQueries({ queryKey: [tenant, "attention"] });
      toast([`Saved ${name}`, ...warnings].join("; "));
      onClose();
    },
  });

  const footer = (
    <>
      <Button onClick={onClose}>Cancel</Button>
      <Button type="submit" variant="primary" busy={save.isPending}>
        Save
      </Button>
    </>
  );
  const eventsHint =
    values.source === "webhook"
      ? `Send events to ${API_ROOT}/tenants/${tenant}/corpora/${name}/events with an ingest-only API token.`
      : "With events, new files are scanned at once and full listings are rare.";
  return (
    <Dialog
      title={`Settings of ${name}`}
      onClose={onClose}
      onSubmit={() => save.isPending || save.mutate()}
      footer={footer}
    >
      <HostPatternField
        filters={scope.form.values}
        url={url}
        value={values.hostPattern}
        onChange={(hostPattern) => set({ hostPattern })}
      />
      <DatasetsField {...text("datasets")} />
      <GatingRulesetsField {...text("gating")} />
      <Field label="Content index" hint="Lets hunts and searches skip most files. Building it reads every file once.">
        <select {...text("index")}>
          <option value="0">Off</option>
          {INDEX_PERCENTS.map((percent) => (
            <option key={percent} value={percent}>
              {`${percent}% of the corpus's size${percent === 4 ? " (recommended)" : ""}`}
            </option>
          ))}
        </select>
      </Field>
      <Field label="Read budget" hint="New rules that would read more of the existing files wait for a curator.">
        <input spellCheck={false} placeholder="None, 2% or 500GiB" {...text("readBudget")} />
      </Field>
      <Field label="Change events" hint={eventsHint}>
        <select {...text("source")}>
          <option value="off">Off</option>
          {url.startsWith("file:") && <option value="inotify">Watch the directory (inotify)</option>}
          {(url.startsWith("s3:") || corpus.events.source === "sqs") && <option value="sqs">SQS queue</option>}
          <option value="webhook">Webhook</option>
        </select>
      </Field>
      {values.source === "sqs" && (
        <Field label="Queue URL" hint="Only an admin can choose a queue.">
          <input required type="url" spellCheck={false} {...text("queue")} />
        </Field>
      )}
      <Checkbox
        label={`List less often than every ${formatDuration(listing_interval_ms / 1000)} if listings are costly`}
        {...flag("adaptive")}
      />
      <Checkbox label="Merge small segments in the background" {...flag("compaction")} />
      <Checkbox
        label="Record MD5 and SHA-1 for every file, not only for those with findings (reads every file once)"
        {...flag("allHashes")}
      />
      <ScopeFields scope={scope} />
      <ErrorNotice error={save.error} />
    </Dialog>
  );
}
