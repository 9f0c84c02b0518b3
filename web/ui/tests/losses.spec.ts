import { join } from "node:path";

import { replaceSource } from "./support/editor";
import { writeFiles } from "./support/samples";
import { expect, newTenant, test } from "./support/test";

const rule = (condition: string) =>
  `rule loader {\n  strings:\n    $a = "lantern"\n    $b = "moth"\n  condition:\n    ${condition}\n}\n`;

test("shows what an edit loses, and tests it on a chosen file", async ({
  page,
  cluster,
  signIn,
  checkAccessibility,
}) => {
  const tenant = newTenant();
  cluster.addCorpus(tenant, "samples", { "both.txt": "before lantern moth after", "<b>one.txt": "only a lantern" });
  const directory = join(cluster.dir, tenant, "team");
  writeFiles(directory, { "team.yar": rule("any of them") });
  cluster.run("--tenant", tenant, "rules", "push", directory, "--name", "team");
  cluster.waitForHunts(tenant);

  await signIn({ role: "analyst", tenant, path: "/rules/team" });
  await replaceSource(page, rule("all of them"));
  await page.getByRole("button", { name: "Deploy", exact: true }).click();
  const dialog = page.getByRole("dialog");
  await expect(dialog.getByRole("alert")).toContainText("Loses 1 open finding");
  const lost = dialog.getByRole("list", { name: "Lost findings" });
  await expect(lost.getByRole("link")).toHaveText("<b>one.txt");
  await expect(lost.getByRole("group", { name: "Matching strings" })).toContainText("$a");
  await expect(lost.getByRole("group", { name: "Missing strings" })).toContainText("$b");
  await expect(dialog.getByRole("button", { name: "Deploy version 2" })).toBeEnabled();
  await checkAccessibility();
  await page.keyboard.press("Escape");

  // The match has no finding yet, so only the test lets an analyst read its context.
  await replaceSource(page, 'rule ending { strings: $a = "after" condition: $a }\n');
  await page.getByRole("button", { name: "Run test" }).click();
  const matches = page.getByRole("list", { name: "Matches" });
  await matches.getByText("both.txt").click();
  await expect(matches.getByRole("group", { name: "Matches in context" })).toContainText("before lantern moth after");
  const address = (await matches.getByRole("link", { name: "Open file" }).getAttribute("href")) ?? "";
  const sha256 = /[0-9a-f]{64}/.exec(address)?.[0] ?? "";

  await page.getByLabel("Or test only these files").fill(`${sha256}\n${"0".repeat(64)}`);
  await page.getByRole("button", { name: "Run test" }).click();
  const chosen = page.getByRole("list", { name: "Chosen files" }).getByRole("listitem");
  await expect(chosen).toHaveText([/both\.txt\s*Matches/, /0{64}\s*Not stored/]);
  await checkAccessibility();
});
