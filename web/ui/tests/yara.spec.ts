// Tests the editor's tokenizer, without a browser.

import { expect, test } from "@playwright/test";

import { yara } from "../src/editor/yara";

/** Returns each highlighted token as "style text". */
function tokens(source: string): string[] {
  const found: string[] = [];
  yara.parser.parse(source).iterate({
    enter: ({ type, from, to }) => void (type.isTop || found.push(`${type.name} ${source.slice(from, to)}`)),
  });
  return found;
}

test("tells hex strings, regular expressions and comments apart", () => {
  expect(tokens('rule all_of { $a = /* x */ { 4D ?? // }\n be } $b = /\\/"/i #b != 2KB "\\"//" }')).toEqual([
    "keyword rule",
    "className all_of",
    "variableName $a",
    "comment /* x */",
    "number 4D",
    "number ??",
    "comment // }",
    "number be",
    "variableName $b",
    'string /\\/"/i',
    "variableName #b",
    "number 2KB",
    'string "\\"//"',
  ]);
});

test("highlights the syntax of YARA-X", () => {
  expect(tokens('a = """b \\"\n// rule""" with c = float32be(0x1_0) : (c < 1_000KB)')).toEqual([
    'string """b \\"',
    'string // rule"""',
    "keyword with",
    "keyword float32be",
    "number 0x1_0",
    "number 1_000KB",
  ]);
});

test("recovers from any unfinished text", () => {
  const pieces = [...'{}="/*\\$!?\n 0a🦀', "/*", "*/", "//", '"""', "= {", "rule "];
  let seed = 1;
  const piece = () => pieces[(seed = (seed * 48_271) % 2_147_483_647) % pieces.length];
  for (let round = 0; round < 500; round++) {
    const text = Array.from({ length: 30 }, piece).join("");
    // The suffix ends an open multiline string, an open comment and an open hex string.
    expect(tokens(`${text}\n"\n*/\n}\ncondition`).at(-1), JSON.stringify(text)).toBe("keyword condition");
  }
});
