import { join } from "node:path";

import { writeFiles } from "./support/samples";
import { expect, newTenant, test } from "./support/test";

test("a link explains that the finding's rule was removed", async ({ page, cluster, signIn, checkAccessibility }) => {
  const tenant = newTenant();
  function push(source: string) {
    writeFiles(join(cluster.dir, tenant), { "words.yar": source });
    cluster.run("--tenant", tenant, "rules", "push", join(cluster.dir, tenant, "words.yar"));
    cluster.waitForHunts(tenant);
  }
  cluster.addCorpus(tenant, "files", { "note.txt": "a needle" });
  push('rule needle { meta: score = 80 strings: $a = "needle" condition: $a }');
  await signIn({ role: "analyst", tenant, path: "/findings" });
  await page.getByRole("checkbox", { name: "high 1" }).check();
  await page.getByRole("link", { name: "needle" }).click();

  push("rule other { condition: false }");
  await page.reload();
  const pane = page.getByRole("region", { name: "Finding", exact: true });
  await expect(pane).toContainText("Rule needle was removed from ruleset words");
  await expect(pane).toContainText("note.txt");
  await pane.getByRole("button", { name: "Resolved" }).click();
  await expect(pane).toContainText("Triaged by analyst");
  await checkAccessibility();
});

test("a browser with a fast clock still shows the findings of the last hour", async ({ page, cluster, signIn }) => {
  const tenant = newTenant();
  cluster.addCorpus(tenant, "files", { "note.txt": "a needle" });
  writeFiles(join(cluster.dir, tenant), { "words.yar": 'rule needle { strings: $a = "needle" condition: $a }' });
  cluster.run("--tenant", tenant, "rules", "push", join(cluster.dir, tenant, "words.yar"));
  cluster.waitForHunts(tenant);
  await page.clock.setSystemTime(Date.now() + 86_400_000);
  await signIn({ role: "analyst", tenant, path: "/findings" });
  await expect(page.getByRole("link", { name: "needle" })).toBeVisible();
  await page.getByRole("button", { name: "Time" }).click();
  await page.getByRole("menuitem", { name: "Last hour" }).click();
  await expect(page).toHaveURL(/since=/);
  expect(Date.parse(new URL(page.url()).searchParams.get("since") ?? "")).toBeLessThan(Date.now());
});
