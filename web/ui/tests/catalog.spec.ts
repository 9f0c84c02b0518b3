// Tests the table of all rules.

import { join } from "node:path";

import { compilerStatus, editor } from "./support/editor";
import { writeFiles } from "./support/samples";
import { checkNarrow, expect, newTenant, test } from "./support/test";

const RULESETS = {
  own: `import "math"
private rule small { condition: math.min(filesize, 100) < 100 }
rule loader { meta: description = "After <b>CVE-2021-44228</b>" strings: $a = "dropped" condition: small and $a }`,
  public: `rule EXPL_CVE_2021_44228 { strings: $a = "no file has this" condition: $a }
rule other { strings: $a = "no file has that" condition: $a }`,
};

test("searches, sorts, disables and copies rules", async ({ page, cluster, signIn, checkAccessibility }) => {
  const tenant = newTenant();
  cluster.addCorpus(tenant, "samples", { "a.txt": "dropped" });
  for (const [name, text] of Object.entries(RULESETS)) {
    writeFiles(join(cluster.dir, tenant, name), { "main.yar": text });
    cluster.run("--tenant", tenant, "rules", "push", join(cluster.dir, tenant, name));
  }
  cluster.waitForHunts(tenant);

  await signIn({ role: "analyst", tenant, path: "/rules" });
  const table = page.getByRole("table", { name: "Matching rules" });
  const dialog = page.getByRole("dialog");
  await expect(table.getByRole("link")).toHaveText(["EXPL_CVE_2021_44228", "loader", "other", "small"]);
  await page.getByRole("searchbox").fill("cve-2021-44228");
  await expect(table.getByRole("link")).toHaveText(["EXPL_CVE_2021_44228", "loader"]);
  await expect(table).toContainText("description After <b>CVE-2021-44228</b>");
  await table.getByRole("button", { name: "Findings" }).click();
  await page.reload();
  await expect(table.getByRole("link")).toHaveText(["loader", "EXPL_CVE_2021_44228"]);

  await page.getByLabel("Select the rules shown").check();
  await checkAccessibility();
  await checkNarrow(page);
  await page.getByRole("button", { name: "Disable…" }).click();
  await expect(dialog).toContainText("This takes 1 open finding out of the inbox");
  await dialog.getByLabel("Reason").fill("Patched everywhere");
  await dialog.getByRole("button", { name: "Disable" }).click();
  await expect(table.getByText("Disabled")).toHaveCount(2);

  // The second copy joins the draft of the first.
  await page.getByLabel("Select loader").check();
  await page.getByRole("button", { name: "Copy to draft…" }).click();
  await expect(dialog).toContainText("1 other rule that the selection needs: small");
  await dialog.getByRole("button", { name: "Open in editor" }).click();
  await expect(compilerStatus(page)).toContainText("2 rules compile");
  await page.goBack();
  await page.getByLabel("Select EXPL").check();
  await page.getByRole("button", { name: "Copy to draft…" }).click();
  await dialog.getByLabel("Ruleset").selectOption("copied-rules");
  await dialog.getByRole("button", { name: "Open in editor" }).click();
  await expect(editor(page)).toContainText("rule EXPL_CVE_2021_44228");
  await expect(compilerStatus(page)).toContainText("3 rules compile");

  await page.goBack();
  await page.getByRole("button", { name: "Rulesets" }).click();
  await expect(page.getByRole("rowheader")).toHaveText([/^copied-rules/, "own", "public"]);
});
