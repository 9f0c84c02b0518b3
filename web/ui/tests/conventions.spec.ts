// Choosing THOR's conventions in the editor.

import { join } from "node:path";

import { compilerStatus, editor } from "./support/editor";
import { writeFiles } from "./support/samples";
import { expect, newTenant, test } from "./support/test";

const RULE = 'rule stray { strings: $a = "regf-hive" condition: $a and not filepath contains "\\\\config" }\n';

test("names the rules that need THOR's conventions, and deploys them unchanged", async ({ page, cluster, signIn }) => {
  const tenant = newTenant();
  const directory = join(cluster.dir, tenant, "hives");
  writeFiles(directory, { "hives.yar": RULE });
  cluster.run("--tenant", tenant, "rules", "push", directory);
  await signIn({ role: "analyst", tenant, path: "/rules/hives" });
  await expect(compilerStatus(page)).toContainText("1 warning");
  await expect(page.getByText("1 rule expects Windows paths").first()).toBeVisible();

  await page.getByLabel("Conventions").selectOption("THOR paths");
  await expect(page.getByText("1 rule expects Windows paths")).toHaveCount(0);
  await page.getByRole("button", { name: "Deploy" }).click();
  await page.getByRole("button", { name: "Deploy version 2" }).click();
  await expect(page.getByText("Version 2 is deployed.")).toBeVisible();

  await page.reload();
  await expect(page.getByLabel("Conventions")).toHaveValue("thor");
  await expect(editor(page)).toContainText("not filepath contains");
  await page.getByRole("button", { name: "Versions" }).click();
  await expect(page.getByRole("list", { name: "Versions" })).toContainText(/Version 2.*THOR paths.*Version 1/);
});
