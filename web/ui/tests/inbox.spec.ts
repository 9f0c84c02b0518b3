import type { Page } from "@playwright/test";

import { hasSideEffects } from "../src/findings/copies";
import { hold } from "./support/hold";
import { CONTENT, series, sha256 } from "./support/samples";
import { expect, newTenant, test } from "./support/test";

const pages = (page: Page) => page.getByRole("navigation", { name: "Pages" });
const current = (page: Page) => page.getByRole("table", { name: "Findings" }).locator("[aria-current]");
const pane = (page: Page) => page.getByRole("region", { name: "Finding", exact: true });

test("the inbox keeps its place, tells rows apart, and outruns a slow server", async ({ page, cluster, signIn }) => {
  const tenant = newTenant();
  const path = "workstations/profiles/roaming/application-data/cache-#/a-long-name-that-all-files-share.json";
  cluster.addCorpus(tenant, "files", series(70, path, CONTENT.miner));
  cluster.pushRules(tenant, "intrusions");
  cluster.waitForHunts(tenant);
  await signIn({ role: "analyst", tenant, path: "/findings?severity=medium" });
  await expect(pages(page)).toContainText("1–50 of 70");

  await test.step("Back, a reload and the breadcrumb return to the row", async () => {
    await page.keyboard.press("]");
    await expect(pages(page)).toContainText("51–70");
    await page.keyboard.type("jjj");
    const directory = /cache-\d+/.exec((await current(page).textContent()) ?? "")?.[0] ?? "no directory";
    const breadcrumb = page.getByRole("navigation", { name: "Breadcrumbs" }).getByRole("link", { name: "Findings" });
    for (const goBack of [() => page.goBack(), () => page.reload().then(() => breadcrumb.click())]) {
      await page.keyboard.press("o");
      await expect(breadcrumb).toBeVisible();
      await goBack();
      await expect(pages(page)).toContainText("51–70");
      await expect(page).toHaveURL(/severity=medium/);
      await expect(current(page)).toContainText(directory);
      await expect(current(page).getByRole("link")).toBeFocused();
    }
  });

  await test.step("the pane cuts no name", async () => {
    await page.keyboard.press("Enter");
    await expect(pane(page)).toBeVisible();
    await expect(current(page).getByText(/cache-\d+$/)).toBeInViewport({ ratio: 1 });
    const isCut = (parts: Element[]) => parts.some((part) => part.scrollWidth > part.clientWidth);
    expect(await current(page).locator(".row-link, .file-path, .file-path .text").evaluateAll(isCut)).toBe(false);
    await page.getByRole("button", { name: "Clear", exact: true }).click();
    await expect(pages(page)).toContainText("1–50");
    await page.keyboard.press("Escape");
  });

  await test.step("each key decides another row while nothing is saved", async () => {
    const releaseSaving = await hold(page, "**/findings/triage");
    const releaseList = await hold(page, "**/findings?*");
    await page.keyboard.type(`j${"4".repeat(52)}`);
    await expect(page.getByText("Nothing was changed, because the next rows are still loading")).toBeVisible();
    await expect(page.getByText("50 not saved yet")).toBeVisible();

    releaseList();
    await expect(current(page)).toContainText("New");
    await page.keyboard.type("3".repeat(21));
    await expect(page.getByText("Nothing was changed, because no row is left")).toBeVisible();
    releaseSaving();
    await expect(page.getByText("70 closed hidden")).toBeVisible();
    await expect(page.getByRole("checkbox", { name: "False positive 50" })).toBeVisible();
    await expect(page.getByRole("checkbox", { name: "Resolved 20" })).toBeVisible();
  });
});

test("a group of a rule that reads the path needs a confirmation", () => {
  const exceptions = [{ ruleset: "team", rule: "by_name", reason: "reads the file's path" }];
  const copies = { marked: 0, started: 0, gated: 0, suppressions: [], exceptions };
  expect(hasSideEffects({ updated: 61, copies })).toBe(true);
  expect(hasSideEffects({ updated: 1, copies })).toBe(false);
});

test("one key decides for all copies or for a group", async ({ page, cluster, signIn, checkAccessibility }) => {
  const tenant = newTenant();
  const script = CONTENT.script("copy");
  const files = { ...series(3, "copy-#.ps1", () => script), ...series(2, "miner-#.json", CONTENT.miner) };
  cluster.addCorpus(tenant, "files", files);
  cluster.pushRules(tenant, "intrusions");
  cluster.waitForHunts(tenant);
  await signIn({ role: "analyst", tenant, path: "/findings?sort=severity" });
  await expect(pages(page)).toContainText("of 5");

  await page.keyboard.press("j");
  await page.keyboard.press("Enter");
  await expect(pane(page)).toContainText("3 copies with this rule, 3 open");
  await page.keyboard.press("5");
  await expect(page.getByText("Marked 3 findings as false positive, and suppressed later copies")).toBeVisible();
  await expect(pages(page)).toContainText("of 2");
  await expect(current(page)).toContainText("miner-");
  await page.keyboard.press("z");
  await expect(page.getByText("Restored 3 findings, and removed 1 suppression")).toBeVisible();
  await expect(current(page)).toContainText("copy-");

  // Hiding a copy that is in progress needs a confirmation.
  await page.keyboard.type("2j5");
  const question = page.getByRole("status").filter({ hasText: "Confirm the false positive" });
  await expect(question).toContainText("It hides 1 finding on which work has started.");
  await expect(pages(page)).toContainText("of 5");
  await checkAccessibility();
  await question.getByRole("button", { name: "Mark all copies" }).click();
  await expect(pages(page)).toContainText("of 2");

  await page.getByRole("button", { name: "By rule" }).click();
  await expect(pages(page)).toContainText("of 1");
  await page.keyboard.type("j3");
  await expect(page.getByText("No open findings")).toBeVisible();
  await page.keyboard.press("z");
  await expect(current(page).getByRole("img", { name: "2 new" })).toBeVisible();
  await page.getByRole("button", { name: "By file" }).click();
  await expect(pages(page)).toContainText("of 2");
  await page.keyboard.type("j5");
  await expect(pages(page)).toContainText("of 1");

  // An edit must not widen the suppression to every rule.
  await page.keyboard.type("gu");
  const row = page.getByRole("row").filter({ hasText: sha256(script) });
  await row.getByRole("button", { name: "Edit PowerShell_Download_Cradle" }).click();
  await page.getByRole("dialog").getByLabel("Reason").fill("Our updater");
  await page.getByRole("button", { name: "Save" }).click();
  await expect(row).toHaveText([/PowerShell_Download_Cradle intrusions.*Our updater3/]);
});
