// Keeps the samples and the rejected files in the URL. Each change is an entry in the browser's history.

import type { Schemas } from "../api/client";
import type { StoredFile } from "../files/links";
import { joinUrl, useUrlParams, withParams } from "../lib/url";

type Place = Schemas["SimilarPlace"];

/** The files that a rule must match, or those whose strings it must not use. */
export interface Examples {
  hashes: string[];
  /** The places of some of them, with which they can be read even if their hashes are not recorded. */
  places: Place[];
  /** The API's limit on their number. */
  limit: number;
  add: (hash: string, file: StoredFile) => void;
  remove: (hash: string) => void;
}

/** Returns the page of the files that are similar to some content. */
export function similarPage(sha256: string, file: StoredFile | undefined): string {
  return joinUrl("/similar", withParams("", { sample: encode(sha256, file) }));
}

export function useSamples(): Examples {
  return useExamples("sample", 16);
}

export function useRejected(): Examples {
  return useExamples("not", 64);
}

function useExamples(parameter: string, limit: number): Examples {
  const [params, update] = useUrlParams();
  const values = params.getAll(parameter);
  const byHash = new Map(values.map(decode).map(({ hash, place }) => [hash, place]));
  byHash.delete("");
  return {
    hashes: [...byHash.keys()],
    places: [...byHash.values()].flatMap((place) => place ?? []),
    limit,
    add: (hash, file) => update({ [parameter]: [...values, encode(hash, file)] }),
    remove: (hash) => update({ [parameter]: values.filter((value) => decode(value).hash !== hash) }),
  };
}

/** Returns `HASH`, or `HASH:CORPUS:ARCHIVE:PATH`. The archive's hash is empty unless the content is a member. */
function encode(hash: string, file: StoredFile | undefined): string {
  if (!file) return hash;
  return [hash, file.corpus, file.file_sha256 === hash ? "" : file.file_sha256, file.path].join(":");
}

function decode(value: string): { hash: string; place?: Place } {
  const [text = "", corpus, archive, ...path] = value.split(":");
  if (!corpus || path.length === 0) return { hash: value.trim().toLowerCase() };
  const hash = text.trim().toLowerCase();
  return { hash, place: { sha256: hash, corpus, path: path.join(":"), file_sha256: archive || undefined } };
}
