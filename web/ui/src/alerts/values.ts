// Converts between a destination and the values of its form.

import type { Schemas } from "../api/client";
import { optional, optionalNumber, words } from "../lib/form";
import { type Format, FORMATS } from "./formats";
import type { Destination } from "./queries";

export type Values = ReturnType<typeof initialValues>;

export interface Header {
  name: string;
  value: string;
}

export function initialValues(destination: Destination | undefined) {
  const filter = destination?.filter;
  return {
    name: destination?.name ?? "",
    format: destination?.format ?? "json",
    url: "",
    secret: "",
    roleArn: destination?.role_arn ?? "",
    /** The headers that replace the stored ones, or `undefined` to keep those. */
    headers: undefined as Header[] | undefined,
    rulesets: filter?.rulesets?.join(", ") ?? "",
    corpora: filter?.corpora?.join(", ") ?? "",
    rules: filter?.rules?.join(", ") ?? "",
    tags: filter?.tags?.join(", ") ?? "",
    minSeverity: (filter?.min_severity ?? "") as Schemas["AlertSeverity"] | "",
    unscanned: destination?.unscanned ?? false,
    triage: destination?.triage ?? false,
    verdicts: destination?.verdicts ?? false,
    includeMatches: destination?.include_matches ?? false,
    cap: String(destination?.max_per_rule_per_hour ?? ""),
    batchSize: String(destination?.batch_size ?? ""),
    webUrl: destination?.web_url ?? "",
    caPem: destination?.ca_pem ?? "",
  };
}

/** Returns the changes for another format, without the secret and the limits that do not apply to it. */
export function withFormat(values: Values, format: Format): Partial<Values> {
  const secret = FORMATS[format].secret === FORMATS[values.format].secret ? values.secret : "";
  return [format, values.format].includes("slack") ? { format, secret, cap: "", batchSize: "" } : { format, secret };
}

/**
 * Returns whether saving needs a new approval. An admin's other changes grant none, because the form does not show the
 * stored URL, which another user may have chosen.
 */
export function needsApproval(values: Values, destination: Destination | undefined): boolean {
  if (!destination || optional(values.url)) return true;
  const headerNames = values.headers?.map(headerName).sort() ?? destination.header_names;
  const changed =
    // An edit of the format must not approve tags on a server whose URL another user chose.
    (destination.format === "s3-tags" && words(values.corpora).join() !== destination.filter.corpora?.join()) ||
    (destination.format === "s3-tags" && roleArn(values) !== destination.role_arn) ||
    values.includeMatches !== destination.include_matches ||
    caPem(values, destination) !== destination.ca_pem ||
    headerNames.join() !== destination.header_names.join();
  return changed && destination.approval !== null;
}

/** Returns the role that replaces the access key, if there is one. */
export function roleArn(values: Values): string | null {
  return values.format === "s3-tags" ? (optional(values.roleArn) ?? null) : null;
}

/** Keeps stored certificates byte for byte unless they were edited, since any change withdraws the approval. */
function caPem(values: Values, destination: Destination | undefined): string | null {
  return values.caPem === destination?.ca_pem ? values.caPem : (optional(values.caPem) ?? null);
}

/** Returns a header's name as it is stored. A name that was copied from an example may end with a colon. */
function headerName({ name }: Header): string {
  return name.trim().replace(/:$/, "").toLowerCase();
}

/** Returns the values by name. Throws if a name is repeated, because one of its values would be lost. */
function headersByName(headers: Header[]): Record<string, string> {
  const byName = new Map(headers.map((header) => [headerName(header), header.value]));
  if (byName.size < headers.length) throw new Error("Two secret headers have the same name. Remove one of them.");
  return Object.fromEntries(byName);
}

export function putRequest(values: Values, destination: Destination | undefined): Schemas["PutDestination"] {
  return {
    format: values.format,
    url: optional(values.url),
    secret: roleArn(values) ? undefined : optional(values.secret),
    role_arn: roleArn(values) ?? undefined,
    headers: values.headers && headersByName(values.headers),
    filter: {
      rulesets: words(values.rulesets),
      corpora: words(values.corpora),
      rules: words(values.rules),
      tags: words(values.tags),
      min_severity: values.minSeverity || undefined,
    },
    unscanned: values.unscanned,
    triage: values.triage,
    verdicts: values.verdicts,
    include_matches: values.includeMatches,
    max_per_rule_per_hour: optionalNumber(values.cap),
    batch_size: optionalNumber(values.batchSize),
    web_url: optional(values.webUrl),
    ca_pem: caPem(values, destination),
    paused: destination?.paused,
    create_only: !destination,
    request_approval: !needsApproval(values, destination),
  };
}
