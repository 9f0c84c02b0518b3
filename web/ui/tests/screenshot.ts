// Takes the README's picture of the demo's findings inbox, and those of the guide to changing rules.

import { statSync } from "node:fs";
import { fileURLToPath } from "node:url";

import type { Page } from "@playwright/test";

import { withDemo } from "./support/demo";
import { replaceSource } from "./support/editor";
import { deployQuery, FILES, pasteIntoSearch, RULE, STRICTER_RULE } from "./support/queries";
import { expect, test } from "./support/test";

const MAX_BYTES = 300_000;

async function capture(page: Page, name: string) {
  const path = fileURLToPath(new URL(`../../../docs/images/${name}.png`, import.meta.url));
  await page.screenshot({ path });
  expect(statSync(path).size).toBeLessThan(MAX_BYTES);
}

const demoTest = test.extend({
  // eslint-disable-next-line no-empty-pattern -- Playwright reads a fixture's dependencies from this pattern.
  cluster: [({}, use) => withDemo(use), { scope: "test", timeout: 600_000 }],
});

demoTest("findings inbox", async ({ page, signIn }) => {
  await page.setViewportSize({ width: 1440, height: 900 });
  await signIn({ role: "analyst", path: "/findings" });
  await page
    .getByRole("row")
    .filter({ hasText: "thumb.php" })
    .getByRole("link", { name: "php_unpacks_and_runs" })
    .click();
  await expect(page.getByText("Thumbnail helper")).toBeVisible();
  await expect(page.getByText("Triaged by")).toBeVisible();
  await expect(page.getByText("Some findings may be missing")).toBeHidden();
  await capture(page, "findings");
});

test("changing rules", async ({ page, cluster, signIn }) => {
  const tenant = "detection";
  cluster.addCorpus(tenant, "endpoints", FILES, "--host-pattern", "{host}/");
  await signIn({ role: "analyst", tenant, path: "/search" });
  await pasteIntoSearch(page, RULE);
  await page.getByRole("button", { name: "Run query" }).click();
  await expect(page.getByRole("table", { name: "Matches" }).getByRole("rowheader")).toHaveCount(7);
  await expect(page.getByText("Finished")).toBeVisible();
  await capture(page, "query");

  await deployQuery(page);
  await replaceSource(page, STRICTER_RULE);
  await page.getByRole("button", { name: "Deploy" }).click();
  await expect(page.getByRole("dialog")).toContainText(/loses 3 open findings/i);
  await capture(page, "rule-losses");

  await page.getByRole("button", { name: "Deploy version 2" }).click();
  await expect(page.getByText("Version 2 is deployed")).toBeVisible();
  cluster.waitForHunts(tenant);
  await page.reload();
  await page.getByRole("button", { name: "Versions" }).click();
  await expect(page.getByRole("region", { name: "Version 2" }).getByText("sync.ps1")).toHaveCount(3);
  await capture(page, "rule-versions");
});
