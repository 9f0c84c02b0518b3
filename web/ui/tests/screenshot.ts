// Takes the README's picture of the findings inbox, and those of the guide to changing rules.

import { statSync } from "node:fs";
import { fileURLToPath } from "node:url";

import type { Page } from "@playwright/test";

import { replaceSource } from "./support/editor";
import { deployQuery, FILES, pasteIntoSearch, RULE, STRICTER_RULE } from "./support/queries";
import { CONTENT, IMPLANT, series, writeFiles } from "./support/samples";
import { CSRF_HEADER, expect, test } from "./support/test";

const MAX_BYTES = 300_000;

async function capture(page: Page, name: string) {
  const path = fileURLToPath(new URL(`../../../docs/images/${name}.png`, import.meta.url));
  await page.screenshot({ path });
  expect(statSync(path).size).toBeLessThan(MAX_BYTES);
}

const TENANT = "security";
const KINDS = [
  ["mail", "inbox/account-notice-#.html", CONTENT.form],
  ["endpoints", "laptop-#/Temp/update.ps1", CONTENT.script],
  ["web-servers", "shop-#/.env.bak", CONTENT.env],
  ["mail", "inbox/purchase-order-#.vba", CONTENT.macro],
  ["web-servers", "shop-#/uploads/thumb.php", CONTENT.php],
  ["endpoints", "build-#/.cache/config.json", CONTENT.miner],
  ["web-servers", "portal-#/health.jsp", CONTENT.jsp],
] as const;
/** The number of files that arrive in each wave. Waves give the histogram a shape. */
const WAVES = [3, 5, 4, 9, 14, 22, 17, 11, 8, 6, 7, 4, 5, 9, 13, 10, 6, 4, 5, 3, 4, 6, 5, 4, 3, 5, 4, 3];

test("findings inbox", async ({ page, cluster, signIn }) => {
  test.slow();
  const add = (name: string, ...flags: string[]) => cluster.addCorpus(TENANT, name, {}, "--list-every", "1s", ...flags);
  const directories = {
    mail: add("mail"),
    "web-servers": add("web-servers", "--host-pattern", "{host}/"),
    endpoints: add("endpoints", "--dataset", "inventory", "--host-pattern", "{host}/"),
  };
  for (const ruleset of ["intrusions", "phishing", "webshells"] as const) cluster.pushRules(TENANT, ruleset);
  await signIn({ role: "analyst", tenant: TENANT, path: "/tokens" });

  const findings = `/api/v1/tenants/${TENANT}/findings`;
  const total = async () => (await (await page.request.get(findings)).json()).total;
  let written = 0;
  for (const wave of WAVES) {
    for (const end = written + wave; written < end; written++) {
      // Mixes the kinds, and makes the first ones the most frequent.
      const kind = Math.floor(((written * 0.618) % 1) ** 1.6 * KINDS.length);
      const [corpus, pattern, content] = KINDS[kind] ?? KINDS[0];
      writeFiles(directories[corpus], series(1, pattern, content, written + 1));
    }
    await expect.poll(total, { intervals: [200] }).toBe(written);
  }
  writeFiles(directories.endpoints, { "laptop-07/AppData/sync-helper.exe": IMPLANT });
  await expect.poll(total).toBe(written + 1);
  cluster.waitForHunts(TENANT);

  for (const data of [
    { filter: { rule: ["Exposed_*"] }, state: "resolved" },
    { filter: { rule: ["Webshell_JSP_*"] }, state: "false_positive", note: "Our own health check." },
    { filter: { rule: ["Webshell_PHP_*"] }, state: "in_progress", note: "Asked the shop's team about this upload." },
    { filter: { rule: ["Beacon_*"] }, state: "in_progress", note: "Laptop isolated. Waiting for the memory image." },
  ]) {
    await expect(await page.request.post(`${findings}/triage`, { data, headers: CSRF_HEADER })).toBeOK();
  }

  await page.goto("/findings");
  await page.getByRole("link", { name: "Webshell_PHP_Request_Eval" }).first().click();
  await expect(page.getByText("Thumbnail cache")).toBeVisible();
  await expect(page.getByText("$open at 0")).toBeVisible();
  await expect(page.getByText("Triaged by")).toBeVisible();
  await expect(page.getByRole("figure", { name: "Findings over time" })).toBeVisible();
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
