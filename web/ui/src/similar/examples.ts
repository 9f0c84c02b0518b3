// Keeps the samples and the rejected files in the URL. Each change is an entry in the browser's history.

import { useUrlParams } from "../lib/url";

/** The files that a rule must match, or those whose strings it must not use. */
export interface Examples {
  hashes: string[];
  /** The API's limit on their number. */
  limit: number;
  add: (hash: string) => void;
  remove: (hash: string) => void;
}

export function useSamples(): Examples {
  return useExamples("sample", 16);
}

export function useRejected(): Examples {
  return useExamples("not", 64);
}

function useExamples(parameter: string, limit: number): Examples {
  const [params, update] = useUrlParams();
  const hashes = [...new Set(params.getAll(parameter).flatMap((hash) => hash.trim().toLowerCase() || []))];
  return {
    hashes,
    limit,
    add: (hash) => update({ [parameter]: [...hashes, hash] }),
    remove: (hash) => update({ [parameter]: hashes.filter((other) => other !== hash) }),
  };
}
