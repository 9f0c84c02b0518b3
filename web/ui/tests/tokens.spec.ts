import { expect, newTenant, test } from "./support/test";

test("creates a token that works until it is revoked", async ({ page, request, signIn, checkAccessibility }) => {
  const tenant = newTenant();
  await signIn({ role: "analyst", tenant, path: "/tokens" });
  await expect(page.getByText("No tokens yet")).toBeVisible();
  await page.getByRole("button", { name: "New token" }).click();
  await expect(page.getByLabel("Role").getByRole("option")).toHaveText([
    "viewer",
    "analyst",
    "Ingest only (events and uploads)",
    "Verdicts only",
  ]);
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

test("an ingest-only token cannot read, and its refusal is audited", async ({ page, request, signIn }) => {
  const tenant = newTenant();
  await signIn({ tenant, path: "/tokens" });
  await page.getByRole("button", { name: "New token" }).click();
  await page.getByLabel("Name").fill("bucket-events");
  await page.getByLabel("Role").selectOption("ingest");
  await page.getByLabel("Expires after").selectOption("7 days");
  await page.getByRole("button", { name: "Create token" }).click();
  const headers = { Authorization: `Bearer ${await page.getByText(/^dgnt_/).innerText()}` };
  await expect(page.getByRole("dialog")).toContainText(`/tenants/${tenant}/uploads?name=sample.bin`);
  await page.getByRole("button", { name: "Done" }).click();
  await expect(page.getByRole("row", { name: "bucket-events" })).toContainText(/ingest only\s*admin.*Expires soon/);
  expect((await request.get(`/api/v1/tenants/${tenant}/findings`, { headers })).status()).toBe(403);

  // The web server reports its refusals in the background.
  await page.goto("/audit?refused=true");
  await expect(async () => {
    await page.getByRole("button", { name: "Refresh" }).click();
    const record = page.getByRole("row", { name: "Request without permission" });
    await expect(record).toContainText("can only send events and upload files", { timeout: 500 });
  }).toPass({ timeout: 20_000 });
});

test("a token says when its owner's role limits it", async ({ page, signIn }) => {
  const times = { created_at: "2025-01-01T00:00:00Z", expires_at: "2999-01-01T00:00:00Z" };
  const token = { owner: "oncall", role: "curator", ingest_only: false, verdict_only: false, ...times };
  const items = ["curator", "viewer", null].map((effective_role, id) => ({
    ...token,
    id: `${id}`,
    name: "export",
    effective_role,
  }));
  await page.route("/api/v1/tenants/*/tokens", (route) => route.fulfill({ json: { items, next_cursor: null } }));
  await signIn({ path: "/tokens" });
  await expect(page.getByRole("cell", { name: "curator" })).toHaveText([
    "curator",
    /^curator\s*limited to viewer$/,
    /^curator\s*suspended$/,
  ]);
});
