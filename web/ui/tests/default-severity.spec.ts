import { expect, newTenant, test } from "./support/test";

test("a feed and a destination offer a default severity for unrouted rules", async ({
  page,
  server,
  signIn,
  checkAccessibility,
}) => {
  const button = (name: string) => page.getByRole("button", { name, exact: true });
  const warning = page.getByText("No alert destination would receive the findings of 1 rule: plain");
  server.response.body = 'rule plain { strings: $a = "plain text" condition: $a }';
  await signIn({ tenant: newTenant(), path: "/alerts" });
  await button("New destination").click();
  await page.getByLabel("Name").fill("pager");
  await page.getByLabel("URL").fill(server.origin);
  await page.getByText("Send only some findings").click();
  await page.getByLabel("Minimum severity").selectOption("high");
  await button("Add destination").click();
  await button("Done").click();
  await expect(button("Send a test")).toBeVisible();
  const destination = page.url();

  await page.getByRole("link", { name: "Feeds" }).click();
  await button("New feed").click();
  await page.getByLabel("Ruleset").fill("community");
  await page.getByLabel("Source").selectOption("url");
  await page.getByLabel("URL").fill(`${server.origin}/rules.yar`);
  await page.getByLabel("Default severity").selectOption("low");
  await button("Add feed").click();
  await expect(warning).toContainText("the default severity, low, is too low");
  await expect(page.getByRole("region", { name: "Settings" })).toContainText("Default severitylow");

  await page.goto(destination);
  await expect(warning).toBeVisible();
  await button("Set a default severity").click();
  await expect(page.getByRole("combobox", { name: "Default severity" })).toHaveValue("high");
  await checkAccessibility();
  await button("Save").click();
  await expect(warning).toBeHidden();
});
