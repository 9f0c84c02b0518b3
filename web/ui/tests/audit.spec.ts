import { expect, newTenant, test } from "./support/test";

test("names the user of each change and refusal", async ({ page, cluster, signIn, checkAccessibility }) => {
  const tenant = newTenant();
  cluster.pushRules(tenant, "webshells");
  await signIn({ role: "analyst", tenant, path: "/?add=corpus" });
  await page.getByLabel("Location").fill(`${cluster.dir}/<img src=x onerror=alert(1)>`);
  await page.getByLabel("Name").fill("unapproved");
  await page.keyboard.press("Enter");
  await expect(page.getByRole("dialog").getByRole("alert")).toContainText("approv");

  await signIn({ tenant, path: "/audit" });
  const records = page.getByRole("table", { name: "Audit records" }).getByRole("row");
  await expect(records).toContainText([/Time/, /analyst.*Refused.*onerror/, /Deploy rules.*webshells/]);
  await checkAccessibility();

  await page.getByRole("button", { name: "Refused" }).click();
  await expect(records).toHaveCount(2);
  await page.getByRole("searchbox").fill("webshells");
  await expect(page).toHaveURL(/refused=true.*q=webshells/);
  await page.getByRole("button", { name: "Clear filters" }).click();
  await page.getByLabel("Action").selectOption("Deploy rules");
  await expect(records).toHaveText([/Time/, /webshells/]);
});
