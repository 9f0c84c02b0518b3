// Writes a YARA rule from strings that were selected in a file.

/** Returns a rule that requires all of the strings, which are printable ASCII, and the name of a file for it. */
export function draftRule(sha256: string, strings: readonly { text: string; wide: boolean }[]) {
  const name = `sample_${sha256.slice(0, 12)}`;
  const patterns = new Set(
    strings.map(({ text, wide }) => `"${text.replace(/["\\]/g, "\\$&")}"${wide ? " wide" : ""}`),
  );
  const lines = [
    `rule ${name}`,
    "{",
    "    meta:",
    '        description = "Strings selected from a file"',
    // A destination with a minimum severity would skip a rule that has none. Hash lists have the same level.
    '        severity = "high"',
    `        hash = "${sha256}"`,
    "    strings:",
    ...[...patterns].map((pattern, index) => `        $s${index + 1} = ${pattern}`),
    "    condition:",
    "        all of them",
    "}",
  ];
  return { fileName: `${name}.yar`, source: `${lines.join("\n")}\n` };
}
