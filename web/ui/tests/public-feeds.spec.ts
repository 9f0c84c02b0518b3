import { checkNarrow, expect, newTenant, test } from "./support/test";

test("the Feeds page offers public feeds at all times", async ({ page, signIn, checkAccessibility }) => {
  const tenant = newTenant();
  const offers = page.getByRole("list", { name: "Public feeds" }).getByRole("listitem");
  // An analyst's feed waits for approval, so the cluster never contacts the real repository.
  await signIn({ tenant, role: "analyst", path: "/feeds" });
  await expect(page.getByText("No feeds yet")).toBeVisible();
  await expect(offers).toHaveText([
    /Signature-Base.*Licence: Detection Rule License.*directory yara, THOR paths/,
    /ReversingLabs.*Licence: MIT/,
    /ESET.*Licence: BSD 2-Clause.*hash lists/,
  ]);
  await checkNarrow(page);

  await page.getByRole("button", { name: "Follow ESET" }).click();
  await expect(page.getByRole("dialog")).toContainText("Nothing is fetched until an admin approves it.");
  await page.getByRole("button", { name: "Add feed" }).click();
  await expect(page).toHaveURL(/\/feeds\/eset/);
  const response = await page.request.get(`/api/v1/tenants/${tenant}/feeds/eset`);
  expect(await response.json()).toMatchObject({
    url: "https://github.com/eset/malware-ioc.git",
    path: null,
    hash_lists: true,
    skip_invalid: true,
    default_severity: "high",
    approval: null,
  });

  await page.getByRole("navigation", { name: "Breadcrumbs" }).getByRole("link", { name: "Feeds" }).click();
  await expect(page.getByRole("table", { name: "Feeds" }).getByRole("rowheader")).toHaveText(["eset"]);
  await expect(offers.last()).toContainText("Followed as eset");
  await expect(offers.getByRole("button")).toHaveText(["Follow Signature-Base…", "Follow ReversingLabs…"]);
  await checkAccessibility();

  await signIn({ tenant, role: "viewer", path: "/feeds" });
  await expect(offers).toHaveCount(3);
  await expect(offers.getByRole("button")).toHaveCount(0);
});
