// The host patterns for the output of common collectors.

import { lines } from "../lib/form";

const DIRECTORIES = "{host}/";
// One pattern for all systems would cut a host's name at its first hyphen.
const UAC_SYSTEMS = "linux macos esxi freebsd netbsd openbsd netscaler solaris aix android".split(" ");

export const LAYOUTS = [
  { label: "Velociraptor", patterns: ["Collection-{host}-????-??-??T*"] },
  { label: "KAPE", patterns: ["????-??-??T??????_{host}.zip", "????-??-??T??????_{host}.vhd*"] },
  { label: "UAC", patterns: UAC_SYSTEMS.map((system) => `uac-{host}-${system}-20????????????*`) },
  { label: "A directory per host", patterns: [DIRECTORIES] },
];

/** Adds a layout's patterns to the lines of `text`, or removes them. Other lines are kept. */
export function withLayout(text: string, patterns: string[], isWanted: boolean): string {
  const all = [...lines(text).filter((line) => !patterns.includes(line)), ...(isWanted ? patterns : [])];
  // The first match wins, and `{host}/` would also match an extracted collection.
  return all.toSorted((a, b) => Number(a === DIRECTORIES) - Number(b === DIRECTORIES)).join("\n");
}
