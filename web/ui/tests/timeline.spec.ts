import { renameSync, rmSync } from "node:fs";
import { join } from "node:path";

import { writeFiles } from "./support/samples";
import { expect, newTenant, test } from "./support/test";

test("a file that grows, is resolved and returns has one timeline", async ({
  page,
  cluster,
  signIn,
  checkAccessibility,
}) => {
  const tenant = newTenant();
  const dir = join(cluster.dir, tenant);
  const run = (...args: string[]) => cluster.run("--tenant", tenant, ...args);
  const inbox = () => run("findings", "--open", "--json");
  const waitFor = (field: string) => expect.poll(inbox, { timeout: 30_000 }).toContain(field);
  const file = join(cluster.addCorpus(tenant, "files", { "access.log": "needle" }, "--list-every", "1s"), "access.log");
  function writeLongerFile() {
    writeFiles(dir, { staged: "needle and more" });
    renameSync(join(dir, "staged"), file);
  }
  writeFiles(dir, { "words.yar": 'rule needle { strings: $a = "needle" condition: $a }' });
  run("rules", "push", join(dir, "words.yar"));
  await waitFor('"transition":"opened"');
  const first: string = JSON.parse(inbox()).rules[0].id;
  run("triage", "note", "asked the owner", first);
  writeLongerFile();
  await waitFor('"transition":"continued"');

  // The link of the first alert shows the work, which has moved to the second version.
  await signIn({ role: "analyst", tenant, path: `/findings?finding=${first}` });
  const pane = page.getByRole("region", { name: "Finding", exact: true });
  const rows = page.getByRole("row").filter({ hasText: "needle" });
  await expect(rows).toHaveCount(1);
  await expect(pane).toContainText("The file has since been replaced.");
  await expect(pane.getByRole("textbox", { name: "Note" })).toHaveValue("asked the owner");
  await pane.getByRole("link", { name: "Show the latest version" }).click();
  await expect(page).toHaveURL(new RegExp(`finding=${JSON.parse(inbox()).rules[0].id}`));

  rmSync(file);
  await waitFor('"gone_reason":"deleted"');
  await pane.getByRole("button", { name: "Resolved" }).click();
  await expect.poll(inbox).toBe("");
  writeLongerFile();
  await waitFor('"transition":"reopened"');

  const { id, alert_id } = JSON.parse(inbox()).rules[0];
  expect(alert_id).not.toBe(id);
  await page.goto(`/findings?tenant=${tenant}&finding=${alert_id}`);
  await expect(rows).toHaveText([/Reopened/]);
  await pane.getByText(/^Timeline/).click();
  const events = pane.getByRole("list", { name: "Timeline" }).getByRole("listitem");
  await expect(events.filter({ hasText: /version|Resolved/ })).toHaveText([
    /^Reopened.*This version/,
    /^Resolved.*analyst.*asked the owner/,
    /^Continued.*This version/,
    /^Opened.*Show version/,
  ]);
  await checkAccessibility();
});
