import { rmSync } from "node:fs";
import { join } from "node:path";

import { decode, detectEncoding, markMatches, withoutCutEdges } from "../src/files/decode";
import { archive, noise, series, sha256, writeFiles } from "./support/samples";
import { checkNarrow, expect, newTenant, test } from "./support/test";

const SHELL = '<?php\r\n$name = "é\u202e";\r\neval($_POST["c"]);\r\n';
const LONG = `${"x".repeat((32 << 10) - 1)}é ${"y".repeat(99)} eval($late) end`;

/** Decodes the bytes from `offset`, and puts the match in brackets. Returns undefined for binary data. */
function marked(content: Buffer, match: Buffer, offset = 0): string | undefined {
  const block = { offset, bytes: [...content.subarray(offset)] };
  const matches = [{ offset: content.indexOf(match), length: match.length }];
  const encoding = detectEncoding(block);
  if (!encoding) return undefined;
  const runs = markMatches(withoutCutEdges(decode(block, encoding), matches, content.length), matches);
  return runs.map(({ matched, text }) => (matched ? `[${text}]` : text)).join("");
}

test("text is decoded in its encoding, and binary data is not", () => {
  const plain = Buffer.from("eval");
  const wide = Buffer.from("eval", "utf16le");
  const text = "\ufeffé😀\r\neval(ü)";
  const expected = "é😀\n[eval](ü)";
  expect(marked(Buffer.from(text), plain)).toBe(expected);
  expect(marked(Buffer.from(text.slice(1)), plain)).toBe(expected);
  expect(marked(Buffer.from(text), plain, 6)).toBe("\n[eval](ü)");
  expect(marked(Buffer.from("« café » eval(ü)", "latin1"), plain)).toBe("« café » [eval](ü)");
  expect(marked(Buffer.from("eval café", "latin1"), plain)).toBe("[eval] café");
  const chinese = "一个一个一个";
  expect(marked(Buffer.from(`${chinese}eval${chinese}`, "utf16le"), wide)).toBe(`${chinese}[eval]${chinese}`);
  const word = Buffer.from("пароль", "utf16le");
  expect(marked(Buffer.from("мой пароль тут", "utf16le"), word)).toBe("мой [пароль] тут");
  expect(marked(Buffer.from("get\0evals\0printer\0connect\0xy"), plain)).toBeUndefined();
  for (const content of [Buffer.from(text, "utf16le"), Buffer.from(text, "utf16le").swap16()]) {
    expect(marked(content, wide)).toBe(expected);
    expect(marked(content, wide, 6)).toBe("\n[eval](ü)");
  }
  expect(marked(Buffer.concat([noise("a", 60), plain, noise("b", 60)]), plain)).toBeUndefined();
  expect(marked(Buffer.from("\0\0\0\0eval\0\0\0\0"), plain)).toBeUndefined();
});

test("the pane shows the evidence of the findings that the user stops at", async ({
  page,
  cluster,
  signIn,
  checkAccessibility,
}) => {
  const tenant = newTenant();
  const directory = cluster.addCorpus(tenant, "files", {
    "shell.php": SHELL,
    "notes.tgz": archive(join(cluster.dir, "scratch"), { "notes.php": "<?php\n// Never call eval($input).\n" }),
    "long.js": LONG,
    "empty.cfg": "tiny",
    ...series(6, "pass-#.php", (id) => `${id} eval($x)`),
  });
  const rules = join(cluster.dir, tenant, "rules");
  writeFiles(rules, {
    "a.yar": `rule Eval { strings: $a = "eval($" condition: $a and filesize < 1MB }
      rule Tiny { condition: filesize == 4 }`,
  });
  cluster.run("--tenant", tenant, "rules", "push", rules);
  cluster.waitForHunts(tenant);
  const pane = page.getByRole("region", { name: "Finding", exact: true });
  const bytes = page.getByRole("group", { name: "Matched bytes" });
  const open = (name: string) => page.getByRole("row").filter({ hasText: name }).getByRole("link").click();
  const reads: string[] = [];
  page.on("request", (request) => reads.push(...(/findings\/(\w+)\/context/.exec(request.url())?.slice(1) ?? [])));
  const shownId = () => new URL(page.url()).searchParams.get("finding");

  await signIn({ role: "curator", tenant, path: "/findings?path=pass-" });
  await test.step("holding a key reads only the last finding", async () => {
    await page.getByRole("link", { name: "Eval" }).first().click();
    await expect(bytes).toContainText(".php eval($x)");
    const first = shownId();
    for (let step = 0; step < 5; step++) await page.keyboard.down("j");
    await page.keyboard.up("j");
    await expect.poll(() => reads).toHaveLength(2);
    expect(reads).toEqual([first, shownId()]);
  });

  await test.step("code and a comment look different", async () => {
    await page.goto("/findings");
    await open("shell.php");
    await expect(bytes).toContainText('<?php$name = "é\\u{202e}";eval($_POST["c"]);');
    await expect(pane.getByRole("group", { name: "Condition" })).toHaveText("$a and filesize < 1MB");
    await expect(pane.getByRole("group", { name: "Triage state" })).toBeInViewport({ ratio: 1 });
    await checkAccessibility();
    await open("notes.php");
    await expect(bytes).toContainText("// Never call eval($input).");
    await open("empty.cfg");
    await expect(bytes).toContainText("tiny");
  });

  await test.step("a text file opens as text", async () => {
    await page.goto(`/files/${sha256(LONG)}`);
    await expect(bytes.locator("mark")).toHaveText("eval($");
    await bytes.getByRole("link").click();
    const text = page.getByRole("group", { name: "File text" });
    await expect(text).toHaveText(/^ y+ eval\(\$late\) end$/);
    await expect(text.locator("mark")).toBeInViewport();
    await page.getByRole("button", { name: "Previous text" }).click();
    await expect(text).toHaveText(/^x+é$/);
    await checkNarrow(page);
  });

  await test.step("a deleted file has its stored matches", async () => {
    rmSync(join(directory, "shell.php"));
    await page.goto("/findings");
    await open("shell.php");
    await expect(pane).toContainText("Only the matched bytes are shown.");
    await expect(bytes.locator("mark")).toHaveText("eval($");
  });
});

test("a file's page has one folded entry for each report", async ({ page, cluster, signIn }) => {
  const tenant = newTenant();
  const domains = ["one", "two", "three"].map((name) => `${name}.heron-updates.example.net`);
  const content = domains.map((domain) => `server=${domain} # in use\n`).join("");
  cluster.addCorpus(tenant, "files", { "config.ini": content });
  await signIn({ role: "curator", tenant, path: "/reports" });
  await page.getByLabel("Paste a threat report").fill(`# Grey Heron\n\n${domains.join("\n").replaceAll(".", "[.]")}`);
  await page.getByRole("button", { name: "Read the text" }).click();
  await page.getByRole("button", { name: "Check 3 indicators" }).click();
  await page.getByRole("button", { name: "Keep active" }).click();
  await page.getByRole("button", { name: "Activate", exact: true }).click();
  await expect(page.getByRole("button", { name: "Deactivate" })).toBeVisible();
  const findings = async () => (await page.request.get(`/api/v1/tenants/${tenant}/findings`)).json();
  await expect.poll(findings).toMatchObject({ total: 3 });

  await page.goto(`/files/${sha256(content)}`);
  for (const name of ["Found by reports", "Rules that matched"]) {
    const rows = page.getByRole("table", { name }).locator("tbody").getByRole("row");
    await expect(rows).toHaveText([/Grey Heron3 indicators/]);
    await rows.getByRole("button", { name: "Grey Heron" }).click();
    await expect(rows).toHaveCount(4);
  }
  await checkNarrow(page);
});
