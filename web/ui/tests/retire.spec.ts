import { choose } from "./support/editor";
import { CONTENT, series } from "./support/samples";
import { checkNarrow, expect, newTenant, test } from "./support/test";

test("retiring closes the untouched findings, and deploying reopens them", async ({
  page,
  cluster,
  signIn,
  checkAccessibility,
}) => {
  const tenant = newTenant();
  const openIds = () =>
    cluster
      .run("--tenant", tenant, "findings", "--open", "--json")
      .split("\n")
      .flatMap((line): string[] => (line ? JSON.parse(line).rules.map(({ id }: { id: string }) => id) : []));
  cluster.addCorpus(tenant, "sensors", series(3, "sensor-#/miner.json", CONTENT.miner));
  cluster.pushRules(tenant, "intrusions");
  cluster.waitForHunts(tenant);
  const [assigned = ""] = openIds();
  cluster.run("--tenant", tenant, "triage", "assign", "ada", assigned);

  const button = (name: string) => page.getByRole("button", { name, exact: true });
  const dialog = page.getByRole("dialog");
  const notice = page.getByText("This ruleset is retired.");
  const allOpen = "3 findings stay open: 2 untouched, and 1 in progress, assigned or with a note.";
  const oneOpen = "1 finding stays open: in progress, assigned or with a note.";
  await signIn({ role: "analyst", tenant, path: "/rules/intrusions" });
  await choose(page, "Ruleset actions", "Retire");
  await expect(dialog).toContainText(allOpen);
  await dialog.getByLabel("Close 2 untouched findings").check();
  await expect(dialog).toContainText(oneOpen);
  await checkAccessibility();
  await checkNarrow(page);
  await button("Retire").click();
  await expect(page.getByText(`Retired intrusions, and closed 2 findings. ${oneOpen}`)).toBeVisible();
  await expect(notice).toContainText(oneOpen);
  expect(openIds()).toEqual([assigned]);

  await button("Undo").click();
  await expect(page.getByText("Restored 2 findings")).toBeVisible();
  await expect(notice).toContainText(allOpen);
  await checkAccessibility();
  await button("Close untouched findings").click();
  await expect(notice).toContainText(oneOpen);

  await button("Deploy").click();
  await dialog.getByRole("button", { name: /^Deploy/ }).click();
  await expect(page.getByText("Reopened 2 findings closed when the ruleset was retired.")).toBeVisible();
  expect(openIds()).toHaveLength(3);
});

test("a ruleset that is paused after its retirement offers to reopen its findings", async ({
  page,
  cluster,
  signIn,
}) => {
  const tenant = newTenant();
  const run = (...args: string[]) => cluster.run("--tenant", tenant, ...args);
  cluster.addCorpus(tenant, "sensors", series(2, "sensor-#/miner.json", CONTENT.miner));
  cluster.pushRules(tenant, "intrusions");
  cluster.waitForHunts(tenant);
  run("rules", "retire", "intrusions", "--close-findings");
  run("rules", "pause", "intrusions");

  await signIn({ tenant, path: "/rules/intrusions" });
  const warning = page.getByText("The inbox lacks 2 findings closed when this ruleset was retired.");
  await expect(warning).toBeVisible();
  await page.getByRole("button", { name: "Resume and reopen findings" }).click();
  await expect(page.getByText("Reopened 2 findings")).toBeVisible();
  await expect(warning).toBeHidden();
});
