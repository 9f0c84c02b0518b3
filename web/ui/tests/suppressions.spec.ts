import { pathChoices } from "../src/suppressions/target";
import { CONTENT, series, sha256 } from "./support/samples";
import { checkNarrow, expect, newTenant, test } from "./support/test";

test("adds, finds, edits and removes a suppression", async ({ page, cluster, signIn, checkAccessibility }) => {
  const tenant = newTenant();
  const sample = CONTENT.miner("sample");
  cluster.addCorpus(tenant, "hosts", { ...series(2, "copy-#.json", () => sample), "real.json": CONTENT.miner("real") });
  cluster.pushRules(tenant, "intrusions");
  cluster.waitForHunts(tenant);
  await signIn({ role: "analyst", tenant, path: "/suppressions" });
  await expect(page.getByText("No suppressions yet")).toBeVisible();

  const dialog = page.getByRole("dialog");
  const preview = dialog.getByRole("region", { name: "Preview" });
  await page.getByRole("button", { name: "New suppression" }).click();
  await dialog.getByRole("textbox", { name: "Rule", exact: true }).fill("*");
  await expect(preview).toContainText("every rule in every path");
  await dialog.getByLabel("Path pattern").fill("file:///");
  await dialog.getByRole("textbox", { name: "Rule", exact: true }).fill("Miner_*");
  await expect(preview).toContainText("The pattern covers every file of the corpus hosts.");
  await dialog.getByRole("button", { name: "File hash" }).click();
  await dialog.getByRole("textbox", { name: "SHA-256" }).fill("0".repeat(32));
  await expect(preview).toContainText("64 hex digits");
  await dialog.getByRole("textbox", { name: "SHA-256" }).fill(` ${sha256(sample).toUpperCase()} `);
  await expect(preview).toContainText("Matches 2 findings.");
  await dialog.getByLabel("Reason").fill("<b>Lab</b> sample");
  await dialog.getByLabel("Expires").selectOption("In 7 days");
  await checkAccessibility();
  await dialog.getByRole("button", { name: "Suppress", exact: true }).click();
  const cells = page
    .getByRole("row")
    .filter({ hasText: sha256(sample) })
    .getByRole("cell");
  await expect(cells).toHaveText(["<b>Lab</b> sample", "2", "in 7d", /^analyst/, ""]);
  await checkNarrow(page);

  await page.getByRole("link", { name: "Show suppressed findings" }).click();
  await expect(page.getByRole("row").filter({ has: page.getByRole("img", { name: "Suppressed" }) })).toHaveText([
    /copy-0/,
    /copy-0/,
  ]);
  await page.getByRole("link", { name: "Miner_Pool_Config" }).first().click();
  await expect(page.getByRole("region", { name: "Finding", exact: true })).toContainText("<b>Lab</b> sample");
  await page.getByRole("link", { name: "View suppression" }).click();

  // Changing only the reason keeps the expiry.
  await page.getByRole("button", { name: "Edit SHA-256" }).click();
  await expect(preview).toContainText("Matches 2 findings (2 already suppressed).");
  await dialog.getByLabel("Reason").fill("Training sample");
  await dialog.getByRole("button", { name: "Save" }).click();
  await expect(cells).toHaveText(["Training sample", "2", "in 7d", /^analyst/, ""]);
  await checkAccessibility();

  await page.getByRole("button", { name: "Remove SHA-256" }).click();
  await dialog.getByRole("button", { name: "Remove suppression" }).click();
  await expect(page.getByText("No suppressions yet")).toBeVisible();
  await page.goto("/findings");
  await expect(page.getByRole("navigation", { name: "Pages" })).toContainText("1–3 of 3");
});

test("a file's name does not widen the suggested patterns", () => {
  const patterns = (path: string) => pathChoices(path).map(({ value }) => value);
  expect(patterns("*/*.php")).toEqual(["?/?.php", "?/*", "*"]);
  expect(patterns("shell.php ")).toEqual(["shell.php?", "*"]);
});
