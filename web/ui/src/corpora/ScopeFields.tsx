// The filters and limits of a corpus, for the dialogs that add and change one.

import { useState } from "react";

import type { Schemas } from "../api/client";
import { lines, optionalNumber, useForm } from "../lib/form";
import { Checkbox, Field, FieldGroup } from "../ui";

const MIB = 2 ** 20;
const GIB = 2 ** 30;
const MAX_FILE_BYTES = 2_000_000_000;
const MAX_CONTAINER_GIB = 1024;

function initialValues(corpus: Schemas["Corpus"] | undefined) {
  const text = (value: number | null | undefined, unit = 1) => (value ? String(value / unit) : "");
  return {
    include: corpus?.include.join("\n") ?? "",
    exclude: corpus?.exclude.join("\n") ?? "",
    fileMib: text(corpus?.max_file_bytes, MIB),
    containerGib: text(corpus?.max_container_bytes, GIB),
    largeFiles: corpus?.scan_large_files ?? false,
    archives: corpus?.archives.enabled ?? true,
    depth: text(corpus?.archives.max_depth),
    members: text(corpus?.archives.max_members),
    totalGib: text(corpus?.archives.max_total_bytes, GIB),
  };
}

/** Returns the form, and the settings that the user has changed in it. An empty limit is no change. */
export function useScope(isGated: boolean, corpus?: Schemas["Corpus"]) {
  const [initial] = useState(() => initialValues(corpus));
  const form = useForm(() => initial);
  const { values } = form;
  // The server rejects a gated corpus that does not open archives.
  const archives = values.archives || isGated;
  const patterns = (key: "include" | "exclude") => (values[key] === initial[key] ? undefined : lines(values[key]));
  const limit = (key: "fileMib" | "containerGib" | "depth" | "members" | "totalGib", unit = 1) => {
    const value = values[key] === initial[key] ? undefined : optionalNumber(values[key]);
    return value && Math.ceil(value * unit);
  };
  const limits = archives
    ? { max_depth: limit("depth"), max_members: limit("members"), max_total_bytes: limit("totalGib", GIB) }
    : {};
  const changesArchives = archives !== initial.archives || Object.values(limits).some((it) => it !== undefined);
  const changes = {
    include: patterns("include"),
    exclude: patterns("exclude"),
    max_file_bytes: limit("fileMib", MIB),
    max_container_bytes: archives ? limit("containerGib", GIB) : undefined,
    scan_large_files: archives && values.largeFiles !== initial.largeFiles ? values.largeFiles : undefined,
    archives: changesArchives ? { enabled: archives, ...limits } : undefined,
  };
  const getsDefaultContainers = !corpus && !isGated && !values.fileMib && !values.members && !values.totalGib;
  return { form, initial, changes, archives, isGated, getsDefaultContainers };
}

export function ScopeFields({ scope }: { scope: ReturnType<typeof useScope> }) {
  const { form, initial, archives, isGated, getsDefaultContainers } = scope;
  const { text, flag } = form;
  const size = { type: "number", min: 0, step: "any" };
  // An earlier release may have allowed more.
  const maxFileMib = Math.max(Math.floor(MAX_FILE_BYTES / MIB), Number(initial.fileMib));
  return (
    <>
      <FieldGroup title="Scan only some of its files" open={Boolean(initial.include || initial.exclude)}>
        <Field label="Include" hint="One pattern per line. Default: all files.">
          <textarea className="mono" placeholder="**/*.exe" {...text("include")} />
        </Field>
        <Field label="Exclude">
          <textarea className="mono" placeholder="tmp/**" {...text("exclude")} />
        </Field>
      </FieldGroup>
      <FieldGroup title="Size limits and archives">
        <Field
          label="Largest file (MiB)"
          hint="Larger files are counted as not scanned, except archives and disk images within the container limit."
        >
          <input {...size} max={maxFileMib} placeholder={initial.fileMib || "512"} {...text("fileMib")} />
        </Field>
        <Checkbox
          label={`Scan inside archives (${isGated ? "required by the gating rulesets" : "a change rescans the corpus"})`}
          {...flag("archives")}
          checked={archives}
          disabled={isGated}
        />
        {archives && (
          <>
            <Field
              label="Largest container (GiB)"
              hint="Archives and disk images up to this size are scanned member by member. 0 turns this off. It is on by default only for a new corpus without gating rulesets and without size or member limits."
            >
              <input
                {...size}
                max={MAX_CONTAINER_GIB}
                placeholder={initial.containerGib || (getsDefaultContainers ? "32" : "Off")}
                {...text("containerGib")}
              />
            </Field>
            <Checkbox label="Scan memory images and other large files, up to that size" {...flag("largeFiles")} />
            <Field label="Nesting depth">
              <input type="number" min={1} placeholder={initial.depth || "8"} {...text("depth")} />
            </Field>
            <Field label="Members per archive">
              <input type="number" min={1} placeholder={initial.members || "100000"} {...text("members")} />
            </Field>
            <Field label="Unpacked size per archive (GiB)">
              <input {...size} placeholder={initial.totalGib || "4"} {...text("totalGib")} />
            </Field>
          </>
        )}
      </FieldGroup>
    </>
  );
}
