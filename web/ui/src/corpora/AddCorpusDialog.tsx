// Adds a directory or a bucket prefix as a corpus.

import { useMutation } from "@tanstack/react-query";
import { useState } from "react";

import { api, queryClient, unwrap } from "../api/client";
import { HostPatternField } from "../hosts/HostPatternField";
import { optional, words } from "../lib/form";
import { NAME_INPUT, suggestName } from "../lib/names";
import { useUrlParams } from "../lib/url";
import { useTenant } from "../session/tenant";
import { Button, Checkbox, Dialog, ErrorNotice, Field, toast } from "../ui";
import { DatasetsField, parseDatasets } from "./DatasetsField";
import { GatingRulesetsField } from "./GatingRulesetsField";
import { ScopeFields, useScope } from "./ScopeFields";

/** Shows the dialog while the URL has `add=corpus`. */
export function RequestedAddCorpusDialog() {
  const { can } = useTenant();
  const [params, update] = useUrlParams();
  if (params.get("add") !== "corpus" || !can("Scan/PutCorpus")) return null;
  return <AddCorpusDialog onClose={() => update({ add: null }, { replace: true })} />;
}

function AddCorpusDialog({ onClose }: { onClose: () => void }) {
  const { tenant, role } = useTenant();
  const [url, setUrl] = useState("");
  const [typedName, setTypedName] = useState<string>();
  const [hostPattern, setHostPattern] = useState("");
  const [gating, setGating] = useState("");
  const [datasets, setDatasets] = useState("");
  const scope = useScope(words(gating).length > 0);
  const [indexed, setIndexed] = useState(false);
  const [allHashes, setAllHashes] = useState(true);
  const name = typedName ?? suggestName(url.split("/").findLast(Boolean) ?? "");

  const add = useMutation({
    mutationFn: () => {
      const body = {
        url: url.trim(),
        create_only: true,
        default_containers: true,
        host_pattern: optional(hostPattern),
        gating_rulesets: words(gating).length > 0 ? words(gating) : undefined,
        ...parseDatasets(datasets),
        ...scope.changes,
        index_percent: indexed ? 4 : undefined,
        // Unlike `true`, the default also works while the cluster has members of older releases.
        all_hashes: allHashes ? undefined : false,
      };
      return unwrap(api.PUT("/tenants/{tenant}/corpora/{name}", { params: { path: { tenant, name } }, body }));
    },
    onSuccess: async ({ warnings = [] }) => {
      await queryClient.invalidateQueries({ queryKey: [tenant, "corpora"] });
      toast([`Added ${name}`, ...warnings].join("; "));
      onClose();
    },
  });

  const footer = (
    <>
      <Button onClick={onClose}>Cancel</Button>
      <Button type="submit" variant="primary" busy={add.isPending}>
        Add corpus
      </Button>
    </>
  );
  const approval = role === "analyst" ? " A curator must have approved it." : "";
  return (
    <Dialog title="Add a corpus" onClose={onClose} onSubmit={() => add.isPending || add.mutate()} footer={footer}>
      <Field label="Location" hint={`A directory on the workers, or an s3://, gs:// or az:// prefix.${approval}`}>
        <input
          required
          spellCheck={false}
          placeholder="/srv/samples"
          value={url}
          onChange={(event) => setUrl(event.target.value)}
        />
      </Field>
      <Field label="Name" hint="Lowercase letters, digits, hyphens and dots.">
        <input {...NAME_INPUT} value={name} onChange={(event) => setTypedName(event.target.value)} />
      </Field>
      <HostPatternField filters={scope.form.values} url={url.trim()} value={hostPattern} onChange={setHostPattern} />
      <DatasetsField value={datasets} onChange={(event) => setDatasets(event.target.value)} />
      <GatingRulesetsField value={gating} onChange={(event) => setGating(event.target.value)} />
      <Checkbox
        label="Build a content index for faster hunts and searches (4% more storage)"
        checked={indexed}
        onChange={setIndexed}
      />
      <Checkbox
        label="Record MD5 and SHA-1 for every file, not only for those with findings"
        checked={allHashes}
        onChange={setAllHashes}
      />
      <ScopeFields scope={scope} />
      <ErrorNotice error={add.error} />
    </Dialog>
  );
}
