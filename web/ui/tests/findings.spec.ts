import { readFileSync } from "node:fs";

import type { Page } from "@playwright/test";

import { CONTENT, HOSTILE_NAMES, IMPLANT, series, sha256 } from "./support/samples";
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
  await page.getByRole("searchbox").fill("100%25");
  await expect(page.getByRole("button", { name: "Remove filter Path 100%25" })).toBeVisible();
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
  await page.getByRole("button", { name: "Include deleted and changed files" }).click();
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
