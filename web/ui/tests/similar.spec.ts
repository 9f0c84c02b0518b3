import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";

import type { Locator } from "@playwright/test";

import { editor } from "./support/editor";
import { CONTENT, series, sha256, writeFiles } from "./support/samples";
import { checkNarrow, expect, newTenant, test } from "./support/test";

// The sample has 27 candidates, so the rule has all of them, whatever their order. Every file that has one of them has
// more than half, so none is dropped as common.
const LIBRARY = Array.from({ length: 15 }, (_, index) => `libsquash: error ${10 + index} in block header`);
const FAMILY = Array.from({ length: 12 }, (_, index) => `heron task ${10 + index} <b>queued</b>`);

function program(strings: string[]): string {
  return `\0\0${[...LIBRARY, ...strings].join("\0\0\0")}\0\0`;
}

const SAMPLE = program(FAMILY);
const VARIANT = program([...FAMILY.slice(0, 11), "second build of the agent"]);
const ZIPPED_VARIANT = program([...FAMILY.slice(0, 9), "third build of the agent"]);
const LATER_VARIANT = program([...FAMILY.slice(0, 6), "fourth build of the agent"]);
const UNRELATED = program(["usage: viewer PICTURE"]);

/** Matches only the sample. */
const RULE = `rule Heron_Agent { strings: $task = "${FAMILY.at(-1)}" condition: $task }`;

test("goes from a finding to its similar files, a rule and a deployment", async ({
  page,
  cluster,
  signIn,
  checkAccessibility,
}) => {
  const tenant = newTenant();
  const scratch = join(cluster.dir, tenant, "scratch");
  writeFiles(scratch, { "update.bin": ZIPPED_VARIANT, "heron.yar": RULE });
  // The member is compressed, so the archive itself has none of its strings.
  execFileSync("zip", ["-9", "mail.zip", "update.bin"], { cwd: scratch });
  const files = {
    "pc-01/agent.bin": SAMPLE,
    "pc-02/agent.bin": SAMPLE,
    "pc-03/helper.bin": VARIANT,
    "pc-04/mail.zip": readFileSync(join(scratch, "mail.zip")),
    "pc-05/viewer.bin": UNRELATED,
    ...series(5, "pc-#/notes.txt", CONTENT.clean),
  };
  const directory = cluster.addCorpus(tenant, "endpoints", files, "--host-pattern", "{host}/");
  cluster.run("--tenant", tenant, "rules", "push", join(scratch, "heron.yar"));
  cluster.waitForHunts(tenant);

  const button = (name: string) => page.getByRole("button", { name, exact: true });
  const contents = page.getByRole("region", { name: "Files", exact: true }).getByRole("article");
  const content = (name: string) => page.getByRole("article", { name, exact: true });
  const count = page.getByRole("group", { name: "Similar files", exact: true });
  const withUnrelated = [
    /^agent\.bin.*Heron_Agent.*27 of 27 stringsSample$/,
    /^helper\.bin.*pc-03.*No findings26 of 27 strings/,
    /^update\.bin.*mail\.zip.*24 of 27 strings/,
    /^viewer\.bin.*15 of 27 strings/,
  ];
  const withoutUnrelated = [
    /^agent\.bin.*12 of 12 strings/,
    /^helper\.bin.*11 of 12 strings/,
    /^update\.bin.*9 of 12 strings/,
  ];

  await test.step("a finding leads to the variants, and the sample's copy is not one", async () => {
    await signIn({ role: "analyst", tenant, path: "/findings" });
    await page.getByRole("row").getByRole("link", { name: "Heron_Agent" }).first().click();
    const pane = page.getByRole("region", { name: "Finding", exact: true });
    await pane.getByRole("link", { name: "Similar files" }).click();
    await expect(contents).toHaveText(withUnrelated);
    await expect(count).toHaveText(/^Similar files3in 10 searched files$/);
    const top = (element: Locator) => element.evaluate((node) => node.getBoundingClientRect().top);
    expect(await top(contents.last())).toBeLessThan(await top(count));
    await expect(page.getByText(/reads 10 files .* that no content index covers, in endpoints/)).toBeVisible();
    await content("agent.bin").getByRole("button", { name: "2 places on 2 hosts" }).click();
    await expect(page.getByRole("list", { name: "Other places" }).getByRole("listitem")).toHaveText([/^agent\.bin/]);
  });

  await test.step("an unrelated file shares only a library's strings", async () => {
    await button("15 of 27 strings").click();
    const strings = (name: string) => content("viewer.bin").getByRole("list", { name }).getByRole("listitem");
    await expect(strings("In both files")).toHaveCount(LIBRARY.length);
    expect((await strings("In both files").allTextContents()).sort()).toEqual(LIBRARY);
    expect((await strings("Not in this file").allTextContents()).sort()).toEqual(FAMILY);
    await checkAccessibility();
    await checkNarrow(page);
  });

  await test.step("Not this removes it, and can be taken back", async () => {
    await content("viewer.bin").getByRole("button", { name: "Not this" }).click();
    await expect(contents).toHaveText(withoutUnrelated);
    await button("Take back viewer.bin").click();
    await expect(contents).toHaveText(withUnrelated);
    await page.goBack();
    await expect(contents).toHaveText(withoutUnrelated);
  });

  await test.step("a second sample narrows the strings", async () => {
    await content("helper.bin").getByRole("button", { name: "Add as sample" }).click();
    await expect(contents).toHaveText([/11 of 11 stringsSample$/, /11 of 11 stringsSample$/, /9 of 11 strings/]);
    await expect(count).toHaveText(/^Similar files1in/);
    await button("Remove helper.bin").click();
    await expect(contents).toHaveText(withoutUnrelated);
  });

  await test.step("rejecting a close variant leaves too few strings", async () => {
    await content("helper.bin").getByRole("button", { name: "Not this" }).click();
    await expect(page.getByText("Unknown", { exact: true })).toBeVisible();
    await expect(button("Open as query")).toBeHidden();
    await button("Take back helper.bin").click();
    await expect(contents).toHaveText(withoutUnrelated);
  });

  await test.step("the rule opens as a query, which matches the same files", async () => {
    await button("View rule").click();
    await expect(page.getByRole("region", { name: "Rule", exact: true })).toContainText(sha256(SAMPLE));
    await button("Open as query").click();
    await expect(editor(page)).toContainText(sha256(SAMPLE));
    await page.getByRole("textbox", { name: "Name", exact: true }).fill("heron-family");
    await button("Run query").click();
    const matches = page.getByRole("table", { name: "Matches" }).getByRole("rowheader");
    await expect(matches).toHaveCount(4);
    await expect(matches.filter({ hasText: /agent\.bin|helper\.bin|update\.bin/ })).toHaveCount(4);
  });

  await test.step("the deployed rule finds a variant that arrives later", async () => {
    await button("Deploy").click();
    await page.getByRole("dialog").getByRole("button", { name: "Deploy" }).click();
    await expect(page.getByText("heron-family is deployed")).toBeVisible();
    writeFiles(directory, { "pc-06/service.bin": LATER_VARIANT });
    const findings = async () => (await page.request.get(`/api/v1/tenants/${tenant}/findings`)).text();
    await expect.poll(findings, { timeout: 60_000 }).toContain("service.bin");
    await page.getByRole("link", { name: "Show findings" }).click();
    await expect(page.getByRole("row").filter({ hasText: "service.bin" })).toContainText("pc-06");
  });
});

test("compares files whose hashes are not recorded yet", async ({ page, cluster, signIn }) => {
  const tenant = newTenant();
  // Without rules, the files stay unhashed.
  const directory = cluster.addCorpus(tenant, "new", { "a:gent.bin": SAMPLE, "viewer.bin": UNRELATED });
  // The look-up fails until the listing has finished, and `expect.poll` would not retry a failure.
  await expect(() => {
    expect(cluster.run("--tenant", tenant, "lookup", "--path", ".bin")).toContain("viewer.bin");
  }).toPass({ timeout: 60_000 });
  const place = new URLSearchParams({ corpus: "new", path: join(directory, "a:gent.bin") });
  await signIn({ role: "analyst", tenant, path: `/files/${sha256(SAMPLE)}?${place}` });
  await page.getByRole("link", { name: "Similar files" }).click();
  await page.getByRole("button", { name: "Not this" }).click();
  await expect(page.getByText("No similar files found")).toBeVisible();
  await expect(page.getByRole("article")).toHaveText([/^a:gent\.bin.*12 of 12 stringsSample$/]);
  await expect(page.getByRole("button", { name: "Take back viewer.bin" })).toBeVisible();
});

test("goes from a scanned sample to a rule in the team's ruleset", async ({
  page,
  cluster,
  signIn,
  checkAccessibility,
}) => {
  const tenant = newTenant();
  const scratch = join(cluster.dir, tenant, "scratch");
  writeFiles(scratch, { "team.yar": 'rule Other { strings: $a = "no such text" condition: $a }' });
  cluster.addCorpus(tenant, "endpoints", { "helper.bin": VARIANT, ...series(3, "notes-#.txt", CONTENT.clean) });
  cluster.run("--tenant", tenant, "rules", "push", join(scratch, "team.yar"));
  cluster.waitForHunts(tenant);
  const button = (name: string) => page.getByRole("button", { name, exact: true });

  await signIn({ role: "analyst", tenant, path: "/scan" });
  const chooser = page.waitForEvent("filechooser");
  await button("Choose files").click();
  await (await chooser).setFiles({ name: "sample.bin", mimeType: "text/plain", buffer: Buffer.from(SAMPLE) });
  await page.getByRole("link", { name: "Similar files" }).click();
  await expect(page.getByRole("article")).toHaveText([/^helper\.bin.*26 of 27 strings/]);
  await page.reload();
  await expect(page.getByRole("list", { name: "Samples" })).toContainText("sample.bin");
  await expect(page.getByRole("article")).toHaveCount(1);
  await checkAccessibility();

  // Another tab has neither the file nor its strings.
  const other = await page.context().newPage();
  await other.goto(page.url());
  await expect(other.getByText("Scan the sample again")).toBeVisible();
  await other.close();

  await button("Open as query").click();
  await expect(editor(page)).toBeFocused();
  await page.getByRole("textbox", { name: "Name", exact: true }).fill("heron");
  await button("Run query").click();
  await page.getByRole("table", { name: "Matches" }).getByRole("link", { name: "helper.bin" }).click();
  await expect(page.getByRole("group", { name: "Matched bytes" })).toContainText("heron task");
  await checkAccessibility();
  await page.getByRole("link", { name: "heron", exact: true }).click();

  await button("Deploy").click();
  const dialog = page.getByRole("dialog");
  await dialog.getByLabel("Ruleset").selectOption("team");
  await dialog.getByRole("button", { name: /^Deploy/ }).click();
  await page.getByRole("link", { name: "Show findings" }).click();
  await expect(page).toHaveURL(/ruleset=team/);
  const findings = async () => (await page.request.get(`/api/v1/tenants/${tenant}/findings?ruleset=team`)).text();
  await expect.poll(findings).toContain("helper.bin");
});
