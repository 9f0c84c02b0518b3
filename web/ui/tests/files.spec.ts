import { createHash } from "node:crypto";
import { readFileSync } from "node:fs";

import { CONTENT, HOSTILE_NAMES, IMPLANT, sha256 } from "./support/samples";
import { expect, test } from "./support/test";

test("shows a file's hashes, matches, dataset values and paths, and downloads it", async ({
  page,
  context,
  signIn,
  checkAccessibility,
}) => {
  await signIn({ role: "curator", path: "/findings?path=sync-helper" });
  await page.getByRole("link", { name: "Beacon_XOR_Config" }).click();
  await page.getByRole("link", { name: "Open file" }).click();

  const md5 = createHash("md5").update(IMPLANT).digest("hex");
  await context.grantPermissions(["clipboard-read", "clipboard-write"]);
  await page.getByRole("button", { name: "Copy MD5" }).click();
  await expect(page.getByRole("button", { name: "Copied" })).toBeVisible();
  expect(await page.evaluate(() => navigator.clipboard.readText())).toBe(md5);
  await expect(page.getByRole("region", { name: "Dataset values" })).toContainText("sync-helper 2.4.1");
  await expect(page.getByRole("region", { name: "Paths with this content" }).getByRole("listitem")).toHaveCount(2);

  // The first match starts at offset 0x2c0, with a row of its own.
  const bytes = page.getByRole("group", { name: "Matched bytes" });
  await expect(bytes).toContainText("000002c05c 5c 2e 5c 70 69 70 65 5c 73 74 61 74 75 73 5f");
  await expect(bytes).toContainText("$callback (xor 0x2e)");
  await checkAccessibility();
  await page.getByRole("button", { name: "Text" }).click();
  await expect(bytes.locator("mark").first()).toHaveText("\\\\.\\pipe\\status_");
  await expect(bytes).toContainText("status_4f1c");

  const download = page.waitForEvent("download");
  await page.getByRole("button", { name: "Download" }).click();
  await expect(page.getByRole("dialog")).toContainText("infected");
  await page.getByRole("button", { name: "Download ZIP" }).click();
  const zip = readFileSync(await (await download).path());
  expect(zip.subarray(0, 2).toString()).toBe("PK");
  expect(zip.includes("status_4f1c")).toBe(false);
});

test("leads from an archive member to its archive", async ({ page, signIn }) => {
  await signIn({ path: `/files/${sha256(CONTENT.script("label"))}` });
  await expect(page.getByRole("heading", { level: 1 })).toHaveText("label.ps1");
  await expect(page.getByRole("button", { name: "Download archive" })).toBeVisible();
  await page.getByRole("link", { name: "Open the archive" }).click();
  const members = page.getByRole("table", { name: "Archive members" });
  await expect(members.getByRole("row")).toContainText([
    "Name",
    "readme.txt",
    "documents/label.ps1Matched",
    HOSTILE_NAMES.markup,
  ]);
});
