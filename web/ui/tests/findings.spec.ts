import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";

import type { Page } from "@playwright/test";

import { CONTENT, HOSTILE_NAMES, IMPLANT, series, sha256, writeFiles } from "./support/samples";
import { CSRF_HEADER, expect, newTenant, test } from "./support/test";

const rows = (page: Page) =>
  page
    .getByRole("table")
    .getByRole("row")
    .filter({ has: page.getByRole("link") });
const pages = (page: Page) => page.getByRole("navigation", { name: "Pages" });
const facet = (page: Page, name: string) =>
  page.getByRole("region", { name: "Filters" }).getByRole("checkbox", { name });

test("filters, pages, groups and exports findings", async ({ page, signIn }) => {
  await signIn({ role: "analyst", path: "/findings" });
  await expect(pages(page)).toContainText("1–50 of 66");
  await page.getByRole("button", { name: "Next page" }).click();
  await expect(pages(page)).toContainText("51–66 of 66");
  await page.keyboard.press("[");
  await expect(pages(page)).toContainText("1–50 of 66");

  await facet(page, "critical 10").check();
  await facet(page, "endpoints 4").check();
  await expect(page).toHaveURL(/severity=critical&corpus=endpoints/);
  await page.reload();
  await expect(pages(page)).toContainText("1–4 of 4");

  const download = page.waitForEvent("download");
  await page.getByRole("button", { name: "Export" }).click();
  await page.getByRole("menuitem", { name: "Export as CSV" }).click();
  const csv = readFileSync(await (await download).path(), "utf8");
  expect(csv.match(/Ransom_Note|Beacon_XOR_Config|Webshell_/g)?.sort()).toEqual([
    "Beacon_XOR_Config",
    "Beacon_XOR_Config",
    "Ransom_Note",
    "Ransom_Note",
  ]);

  await page.getByRole("button", { name: "By file" }).click();
  await expect(pages(page)).toContainText("1–3 of 3");
  const group = rows(page).filter({ hasText: sha256(IMPLANT).slice(0, 12) });
  await expect(group.getByRole("img", { name: "2 new" })).toBeVisible();
  await expect(group).toContainText(/critical.*Beacon_XOR_Config/);
  await group.getByRole("link").click();
  await expect(page).toHaveURL(new RegExp(`[?&]file_sha256=${sha256(IMPLANT)}`));
  await expect(pages(page)).toContainText("1–2 of 2");
  await page.getByRole("button", { name: "Remove filter File" }).click();
  await expect(pages(page)).toContainText("1–4 of 4");
  await page.getByRole("button", { name: "By rule" }).click();
  await page.getByRole("link", { name: "Ransom_Note" }).click();
  await expect(rows(page)).toHaveText([/HOW_TO_RECOVER/, /HOW_TO_RECOVER/]);
  await page.getByRole("button", { name: "Clear", exact: true }).click();

  await page.keyboard.press("/");
  await page.keyboard.insertText(sha256(IMPLANT));
  await expect(rows(page)).toHaveText([/Beacon/, /Beacon/]);
  await page.getByRole("searchbox", { name: "Search findings" }).fill("100%25");
  await expect(page.getByRole("button", { name: "Remove filter Path or note 100%25" })).toBeVisible();
  await page.getByRole("button", { name: "Clear filters" }).click();

  const bar = page.getByRole("figure", { name: "Findings over time" }).getByRole("button").first();
  await expect(pages(page)).toContainText("of 66");
  const count = parseInt((await bar.getAttribute("aria-label")) ?? "");
  await bar.click();
  await expect(page).toHaveURL(/since=.*until=/);
  await expect(pages(page)).toHaveText(new RegExp(`of ${count}$`));

  await page.goto("/findings?since=yesterday");
  await expect(page.getByRole("alert")).toContainText("since");
});

test("shows hostile names, metadata and bytes as text", async ({ page, signIn, checkAccessibility }) => {
  await signIn({ path: "/findings?rule=Markup_In_Metadata" });
  await expect(rows(page)).toHaveCount(5);
  await expect(rows(page).filter({ hasText: "fdp.exe" })).toContainText("invoice\\xe2\\x80\\xaefdp.exe");
  await rows(page).filter({ hasText: HOSTILE_NAMES.markup }).getByRole("link").click();
  const pane = page.getByRole("region", { name: "Finding", exact: true });
  for (const text of [
    HOSTILE_NAMES.markup,
    "<img src=x onerror=alert('description')>",
    "<b>low</b>",
    "<script>alert('content')</script>",
  ]) {
    await expect(pane).toContainText(text);
  }
  await expect(page.getByRole("main").locator("img, script, b")).toHaveCount(0);
  expect(await page.getByRole("main").textContent()).not.toMatch(/[\p{Cc}\p{Cf}]/u);
  await page.keyboard.press("x");
  await checkAccessibility();

  await rows(page).filter({ hasText: "long-name" }).getByRole("link").click();
  await expect(pane).toContainText(HOSTILE_NAMES.long);
  await expect(pane.getByText(HOSTILE_NAMES.long)).toBeInViewport({ ratio: 1 });

  // The server does not escape what the URL holds.
  await page.goto(`/findings?group=rule&path=${encodeURIComponent("a\u202Eb")}`);
  await expect(page.getByRole("group", { name: "Active filters" })).toContainText("a\\u{202e}b");
});

test("triages by keyboard and in bulk, across a leader change", async ({
  page,
  cluster,
  signIn,
  checkAccessibility,
}) => {
  const tenant = newTenant();
  cluster.addCorpus(tenant, "hosts", series(60, "host-#/miner.json", CONTENT.miner));
  cluster.pushRules(tenant, "intrusions");
  cluster.waitForHunts(tenant);
  await signIn({ role: "analyst", tenant, path: "/findings?state=new" });
  await expect(pages(page)).toContainText("of 60");

  // A finding that leaves the list passes the cursor to the next one. Holding the key triages only the first.
  await page.keyboard.press("j");
  for (let repeat = 0; repeat < 3; repeat++) await page.keyboard.down("2");
  await page.keyboard.up("2");
  await expect(pages(page)).toContainText("of 59");
  await page.keyboard.type("xjxn");
  const dialog = page.getByRole("dialog", { name: "Triage 2 findings" });
  await dialog.getByLabel("Note").fill("<i>Lab</i> machines");
  await dialog.getByRole("button", { name: "False positive" }).click();
  await page.keyboard.press("Control+Enter");
  await expect(facet(page, "False positive 2")).toBeVisible();

  cluster.transferLeader();
  await page.getByRole("checkbox", { name: "Select this page" }).check();
  await page.getByRole("button", { name: "Select all 57 that match" }).click();
  await page.getByRole("group", { name: "Selection" }).getByRole("button", { name: "Resolved" }).click();

  // If the count changes before the user confirms, nothing is updated and the dialog shows the new count.
  const api = `/api/v1/tenants/${tenant}/findings`;
  const { items } = await (await page.request.get(`${api}?state=new&limit=1`)).json();
  const data = { ids: [items[0].id], state: "resolved" };
  await expect(page.getByRole("button", { name: "Update 57 findings" })).toBeVisible();
  await expect(await page.request.post(`${api}/triage`, { data, headers: CSRF_HEADER })).toBeOK();
  await page.getByRole("button", { name: "Update 57 findings" }).click();
  await expect(page.getByRole("dialog").getByRole("alert")).toContainText("56");
  await page.getByRole("button", { name: "Update 56 findings" }).click();
  await expect(page.getByText("No findings match these filters")).toBeVisible();
  await page.getByRole("button", { name: "Include files that are gone" }).click();
  await expect(page).toHaveURL(/gone=true/);
  await expect(facet(page, "Resolved 57")).toBeVisible();
  await expect(facet(page, "In progress 1")).toBeVisible();

  // Changing only the state keeps the note.
  await page.goto("/findings?state=false_positive&state=in_progress");
  await rows(page).filter({ hasText: "False positive" }).first().getByRole("link").press("Enter");
  const pane = page.getByRole("region", { name: "Finding", exact: true });
  await expect(pane).toContainText("Triaged by analyst");
  await page.keyboard.press("2");
  await expect(pane.getByRole("button", { name: "In progress", pressed: true })).toBeVisible();
  await expect(pane.getByRole("textbox", { name: "Note" })).toHaveValue("<i>Lab</i> machines");
  await page.keyboard.press("Escape");
  await expect(pane).toBeHidden();

  await page.getByRole("button", { name: "By rule" }).click();
  await expect(page.getByRole("img", { name: "2 in progress, 1 false positive" })).toBeVisible();
  await checkAccessibility();
});

test("sorts, assigns and closes findings, and keeps their notes", async ({
  page,
  cluster,
  signIn,
  checkAccessibility,
}) => {
  const tenant = newTenant();
  const longPath = "datacenter-west/rack-12/build-server-03/home/ci/.cache/miner.json";
  cluster.addCorpus(tenant, "hosts", {
    [longPath]: CONTENT.miner("1"),
    "update.ps1": CONTENT.script("2"),
    "both.txt": CONTENT.note("3") + CONTENT.miner("3"),
  });
  cluster.pushRules(tenant, "intrusions");
  cluster.waitForHunts(tenant);
  await signIn({ role: "analyst", tenant, path: "/findings" });
  await page.getByRole("button", { name: "Most severe" }).click();
  await expect(rows(page)).toHaveText([/critical/, /high/, /medium/, /medium/]);
  await page.getByRole("button", { name: "By file" }).click();
  await expect(rows(page)).toHaveText([
    /critical.*both.txt.*Ransom_Note, Miner_Pool_Config/,
    /high.*update.ps1.*PowerShell_Download_Cradle/,
    /medium.*miner.json.*Miner_Pool_Config/,
  ]);
  await page.getByRole("button", { name: "List", exact: true }).click();

  // Short rule names leave their width to the path.
  await facet(page, "Miner_Pool_Config").check();
  await expect(rows(page)).toHaveCount(2);
  const widthOf = async (name: string) => (await page.getByRole("columnheader", { name }).boundingBox())?.width ?? 0;
  expect(await widthOf("Rule")).toBe(200);
  expect(await widthOf("File")).toBeGreaterThan(500);
  await expect(page.getByRole("columnheader", { name: "Corpus" })).toBeHidden();

  await page.getByRole("checkbox", { name: "Select this page" }).check();
  await page.getByRole("button", { name: "Assign…" }).click();
  await expect(page.getByRole("dialog").locator('datalist > [value="analyst"]')).toBeAttached();
  await page.getByRole("dialog").getByLabel("Assignee").fill(" dana ");
  await page.getByRole("button", { name: "Assign 2 findings" }).click();
  await expect(rows(page)).toHaveText([/dana/, /dana/]);
  await facet(page, "Miner_Pool_Config").uncheck();
  await facet(page, "Unassigned").check();
  await expect(rows(page)).toHaveText([/Ransom_Note/, /PowerShell/]);
  await page.getByRole("link", { name: "Ransom_Note" }).click();
  await page.getByRole("button", { name: "Assign to me" }).click();
  await expect(rows(page)).toHaveText([/PowerShell/]);

  // An export has the filter of the list.
  const download = page.waitForEvent("download");
  await page.getByRole("button", { name: "Export" }).click();
  await page.getByRole("menuitem", { name: "Export as CSV" }).click();
  const csv = readFileSync(await (await download).path(), "utf8");
  expect(csv.match(/Ransom_Note|PowerShell_Download_Cradle|Miner_Pool_Config/g)).toEqual([
    "PowerShell_Download_Cradle",
  ]);
  await facet(page, "Unassigned").uncheck();
  await facet(page, "Assigned to me").check();
  await expect(rows(page)).toHaveText([/Ransom_Note/]);
  await facet(page, "Assigned to me").uncheck();

  const pane = page.getByRole("region", { name: "Finding", exact: true });
  for (const note of ["Asked the <b>owner</b>", "A training sample"]) {
    await pane.getByRole("textbox", { name: "Note" }).fill(note);
    await pane.getByRole("button", { name: "Save note" }).click();
    await expect(pane.getByRole("button", { name: "Save note" })).toBeHidden();
    await expect(page.getByText("Saved the note").last()).toBeVisible();
  }
  await pane.getByText("Timeline (2 events)").click();
  await expect(pane.getByRole("list", { name: "Timeline" }).getByRole("listitem")).toHaveText([
    /analyst.*A training sample/,
    /analyst.*Asked the <b>owner<\/b>/,
  ]);

  // After the open finding is closed, the next key press opens the one that took its place.
  await page.getByRole("link", { name: "PowerShell_Download_Cradle" }).click();
  await expect(pane.getByRole("heading", { name: "PowerShell_Download_Cradle" })).toBeVisible();
  await pane.getByRole("button", { name: "Resolved" }).click();
  await expect(rows(page)).toHaveCount(3);
  await page.keyboard.press("j");
  await expect(pane.getByRole("heading", { name: "Miner_Pool_Config" })).toBeVisible();
  await expect(page.getByText("1 closed hidden.")).toBeVisible();
  await checkAccessibility();
  await page.getByRole("button", { name: "Show all" }).click();
  await expect(rows(page)).toHaveCount(4);

  await pane.getByRole("link", { name: "Open rule" }).click();
  await expect(page).toHaveURL(/\/rules\/intrusions\/rule\/Miner_Pool_Config/);
});

test("shows a member of a nested archive without separators", async ({ page, cluster, signIn }) => {
  const tenant = newTenant();
  const scratch = join(cluster.dir, tenant, "scratch");
  writeFiles(scratch, { "miner.json": CONTENT.miner("nested") });
  execFileSync("tar", ["-cf", "inner.tar", "miner.json"], { cwd: scratch });
  execFileSync("tar", ["-cf", "outer.tar", "inner.tar"], { cwd: scratch });
  cluster.addCorpus(tenant, "files", { "outer.tar": readFileSync(join(scratch, "outer.tar")) });
  cluster.pushRules(tenant, "intrusions");
  cluster.waitForHunts(tenant);
  const member = page.getByRole("row").filter({ hasText: "miner.json" });
  for (const path of ["/findings", "/search?q=donate-level"]) {
    await signIn({ role: "analyst", tenant, path });
    await expect(member.getByText("outer.tar › inner.tar", { exact: true })).toBeVisible();
    await expect(member).not.toContainText("!");
  }
});

test("a note changes no state, and started work outlives its corpus", async ({ page, cluster, signIn }) => {
  const tenant = newTenant();
  cluster.addCorpus(tenant, "hosts", series(3, "host-#/miner.json", CONTENT.miner));
  cluster.pushRules(tenant, "intrusions");
  cluster.waitForHunts(tenant);
  await signIn({ role: "admin", tenant, path: "/findings?closed=true" });
  await expect(rows(page)).toHaveCount(3);
  await page.keyboard.type("j4");
  await expect(facet(page, "False positive 1")).toBeVisible();

  await page.getByRole("checkbox", { name: "Select this page" }).check();
  await page.getByRole("button", { name: "Note…" }).click();
  await expect(page.getByRole("button", { name: "Update 3 findings" })).toBeDisabled();
  await page.getByRole("dialog").getByLabel("Note").fill("see ticket 12");
  await page.getByRole("button", { name: "Update 3 findings" }).click();
  await expect(page.getByRole("img", { name: "Has a note" })).toHaveCount(3);
  await expect(facet(page, "False positive 1")).toBeVisible();
  await expect(facet(page, "New 2")).toBeVisible();

  await page.goto("/");
  await expect(page.getByRole("group", { name: "Open findings" })).toContainText(/^Open findings\s*2/);
  await page.goto("/corpora");
  await page.getByRole("button", { name: "Remove hosts" }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Remove corpus" }).click();
  await expect(page.getByRole("dialog")).toBeHidden();
  await page.goto("/findings");
  await expect(rows(page).filter({ hasText: "No longer reported" })).toHaveCount(2);
});
