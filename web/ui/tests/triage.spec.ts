import { join } from "node:path";

import { writeFiles } from "./support/samples";
import { expect, newTenant, test } from "./support/test";

const RULE = 'rule needle { strings: $a = "needle" condition: $a }';

test("the search box finds an earlier note", async ({ page, cluster, signIn }) => {
  const tenant = newTenant();
  const run = (...args: string[]) => cluster.run("--tenant", tenant, ...args);
  cluster.addCorpus(tenant, "files", { "first.txt": "a needle", "second.txt": "another needle" });
  writeFiles(join(cluster.dir, tenant), { "words.yar": RULE });
  run("rules", "push", join(cluster.dir, tenant, "words.yar"));
  cluster.waitForHunts(tenant);
  const id = /id ([\da-f]{32})/.exec(run("findings", "--path", "second.txt"))?.[1] ?? "";
  run("triage", "note", "see INC-42", id);
  run("triage", "note", "asked the owner", id);

  await signIn({ role: "analyst", tenant, path: "/findings" });
  const rows = page.getByRole("row").filter({ hasText: "needle" });
  await expect(rows).toHaveCount(2);
  await page.getByRole("searchbox", { name: "Search by path, note or SHA-256" }).fill("inc-42");
  await expect(rows).toHaveText([/second\.txt/]);
});

test("an unknown corpus in the filter is named", async ({ page, signIn }) => {
  await signIn({ role: "analyst", tenant: newTenant(), path: "/findings?corpus=typo" });
  await expect(page.getByText("there is no corpus typo")).toBeVisible();
});

test("deploying warns about an unrouted rule, and a destination opts in to triage", async ({
  page,
  cluster,
  server,
  signIn,
}) => {
  const tenant = newTenant();
  const run = (...args: string[]) => cluster.run("--tenant", tenant, ...args);
  writeFiles(join(cluster.dir, tenant), { "words.yar": RULE });
  run("rules", "push", join(cluster.dir, tenant, "words.yar"));
  run("alerts", "add", "siem", "--url", server.origin, "--min-severity", "high");

  await signIn({ role: "admin", tenant, path: "/rules/words" });
  await page.getByRole("button", { name: "Deploy" }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Deploy" }).click();
  await expect(page.getByText("No alert destination would receive the findings of 1 rule: needle")).toBeVisible();

  await page.getByRole("link", { name: "Show destinations" }).click();
  await page.getByRole("link", { name: "siem", exact: true }).click();
  await page.getByRole("button", { name: "Edit" }).click();
  await page.getByLabel("Send changes of state, note and assignee").check();
  await page.getByRole("button", { name: "Save" }).click();
  await expect.poll(() => run("alerts", "show", "siem")).toContain("changes of state, note and assignee are sent");
});
