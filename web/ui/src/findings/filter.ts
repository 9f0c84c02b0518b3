// Converts between the URL and the filter of the findings API, which use the same parameter names.

import type { Schemas } from "../api/client";
import type { operations } from "../api/schema";
import type { ParamChanges } from "../lib/url";

export const FACETS = {
  state: "State",
  severity: "Severity",
  rule: "Rule",
  tag: "Tag",
  corpus: "Corpus",
  ruleset: "Ruleset",
};
export type FacetName = keyof typeof FACETS;
export const FACET_NAMES = Object.keys(FACETS) as FacetName[];

export type Filter = NonNullable<operations["get_finding_facets"]["parameters"]["query"]>;
export type GroupBy = operations["list_finding_groups"]["parameters"]["query"]["by"];

const FILTER_PARAMS = [...FACET_NAMES, "min_severity", "since", "until", "sha256", "file_sha256", "path", "gone"];

/** The changes that remove every filter. */
export const NO_FILTER: ParamChanges = Object.fromEntries(FILTER_PARAMS.map((name) => [name, null]));

/** Reads the filter from the URL. The server validates it. */
export function parseFilter(params: URLSearchParams): Filter {
  const one = (name: string) => params.get(name) || undefined;
  return {
    state: params.getAll("state") as Schemas["TriageState"][],
    severity: params.getAll("severity"),
    min_severity: one("min_severity") as Schemas["SeverityLevel"] | undefined,
    rule: params.getAll("rule"),
    tag: params.getAll("tag"),
    corpus: params.getAll("corpus"),
    ruleset: params.getAll("ruleset"),
    since: one("since"),
    until: one("until"),
    sha256: one("sha256"),
    file_sha256: one("file_sha256"),
    path: one("path"),
    gone: params.get("gone") === "true",
  };
}

/** Returns only the URL's filter parameters. */
export function filterParams(params: URLSearchParams): ParamChanges {
  return Object.fromEntries(FILTER_PARAMS.map((name) => [name, params.getAll(name)]));
}

export function isFiltered(params: URLSearchParams): boolean {
  return FILTER_PARAMS.some((name) => params.has(name));
}

/** Adds a value to a list, or removes it. */
export function toggled(values: readonly string[], value: string): string[] {
  return values.includes(value) ? values.filter((other) => other !== value) : [...values, value];
}

/** Interprets the search box: a whole SHA-256, or `sha256:` and a prefix, selects by hash, and other text by path. */
export function parseSearch(text: string): ParamChanges {
  const sha256 = /^(?:sha256:|(?=.{64}$))([\da-f]{4,64})$/i.exec(text.trim())?.[1];
  return { sha256, path: sha256 ? null : text };
}

/** Returns the text of the search box for a filter. */
export function searchText({ sha256, path }: Filter): string {
  if (!sha256) return path ?? "";
  return sha256.length === 64 ? sha256 : `sha256:${sha256}`;
}
