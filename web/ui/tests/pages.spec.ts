import { readFileSync } from "node:fs";
import { join } from "node:path";

import { CONTENT, sha256, writeFiles } from "./support/samples";
import { expect, newTenant, test } from "./support/test";

test("long lists continue on request", async ({ page, cluster, signIn }) => {
  const tenant = newTenant();
  const header = (name: string) => `${name.padEnd(16)}${"0".padEnd(12)}0     0     644     4         \`\n`;
  const members = Array.from({ length: 1003 }, (_, index) => header(`m${index}/`) + `${index}`.padStart(4, "0"));
  const archive = `!<arch>\n${members.join("")}`;
  const hosts = Array.from({ length: 103 }, (_, index) => [`host-${index}/miner.json`, CONTENT.miner("shared")]);
  cluster.addCorpus(tenant, "fleet", { ...Object.fromEntries(hosts), "many.a": archive }, "--host-pattern", "{host}/");
  cluster.pushRules(tenant, "intrusions");
  cluster.waitForHunts(tenant);

  await signIn({ role: "analyst", tenant, path: "/findings" });
  const facet = page.getByRole("group", { name: "Host" });
  await facet.getByRole("button", { name: "Show 95 more" }).click();
  await facet.getByRole("button", { name: "Show more values" }).click();
  await expect(facet.getByRole("checkbox")).toHaveCount(103);
  await expect(facet.getByRole("button", { name: "Show more values" })).toBeHidden();

  await page.goto(`/files/${sha256(archive)}`);
  // Finding an element by its role is slow among 1,000 rows.
  await page.getByText("Show more members").click();
  await expect(page.getByText("m1002", { exact: true })).toBeAttached();
  await expect(page.getByText("Show more members")).toBeHidden();
});

test("a curator downloads a query's matches", async ({ page, cluster, signIn, checkAccessibility }) => {
  const tenant = newTenant();
  cluster.addCorpus(tenant, "files", { "a.txt": "a needle", "b.txt": "hay" });
  writeFiles(join(cluster.dir, tenant), { "needle.yar": 'rule needle { strings: $a = "needle" condition: $a }' });
  cluster.run("rules", "query", join(cluster.dir, tenant, "needle.yar"), "--tenant", tenant);

  await signIn({ role: "curator", tenant, path: "/queries/needle" });
  await page.getByRole("button", { name: "Download files" }).click();
  await expect(page.getByRole("dialog")).toContainText("infected");
  await checkAccessibility();
  const download = page.waitForEvent("download");
  await page.getByRole("button", { name: "Download ZIP" }).click();
  const zip = readFileSync(await (await download).path());
  expect([sha256("a needle"), "manifest.json", "INCOMPLETE", "a needle"].map((text) => zip.includes(text))).toEqual([
    true,
    true,
    false,
    false,
  ]);
});
