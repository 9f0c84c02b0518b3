import { expect, newTenant, test } from "./support/test";

test("creates a token that works until it is revoked", async ({ page, request, signIn, checkAccessibility }) => {
  const tenant = newTenant();
  await signIn({ role: "analyst", tenant, path: "/tokens" });
  await expect(page.getByText("No tokens yet")).toBeVisible();
  await page.getByRole("button", { name: "New token" }).click();
  await expect(page.getByLabel("Role").getByRole("option")).toHaveText(["viewer", "analyst"]);
  await page.getByLabel("Name").fill("siem-export");
  await page.getByRole("button", { name: "Create token" }).click();

  const secret = await page.getByText(/^dgnt_/).innerText();
  const headers = { Authorization: `Bearer ${secret}` };
  const status = async () => (await request.get(`/api/v1/tenants/${tenant}/findings`, { headers })).status();
  expect(await status()).toBe(200);
  await page.getByRole("button", { name: "Done" }).click();
  await expect(page.getByRole("row", { name: "siem-export" })).toContainText("in 90d");
  await expect(page.getByText(secret)).toBeHidden();
  await checkAccessibility();

  await page.getByRole("button", { name: "Revoke siem-export" }).click();
  await page.getByRole("button", { name: "Revoke token" }).click();
  await expect(page.getByText("No tokens yet")).toBeVisible();
  await expect.poll(status).toBe(401);
});
