// Selects the corpus of harmless files for a rule test or a search for similar files.

/** Matches the names of the corpora that are suggested as known-good. */
const KNOWN_GOOD = /(^|[-.])(good|goodware|benign|clean)($|[-.])/;

/** Returns the corpus that the URL names, or else the first whose name suggests it. */
export function knownGoodCorpus(names: string[], params: URLSearchParams): string | undefined {
  const wanted = params.get("known_good");
  return names.find((name) => (wanted ? name === wanted : KNOWN_GOOD.test(name)));
}
