import { compilerStatus, editor, replaceSource } from "./support/editor";
import { hold } from "./support/hold";
import { deployQuery, FILES, pasteIntoSearch, RULE, STRICTER_RULE } from "./support/queries";
import { checkNarrow, expect, newTenant, test } from "./support/test";

test("goes from a pasted rule to a deployed one, and shows what an edit loses", async ({
  page,
  cluster,
  signIn,
  checkAccessibility,
}) => {
  const tenant = newTenant();
  cluster.addCorpus(tenant, "endpoints", FILES);
  await signIn({ role: "analyst", tenant, path: "/search" });
  const inbox = async () => (await (await page.request.get(`/api/v1/tenants/${tenant}/findings`)).json()).total;

  await pasteIntoSearch(page, RULE.replace("2 of them", "2 of thm"));
  await expect(editor(page)).toContainText("Script_Downloader");
  await expect(compilerStatus(page)).toContainText("1 error");
  await expect(page.getByRole("button", { name: "Run query" })).toBeDisabled();
  await replaceSource(page, RULE.replace("2 of them", "all of them and false"));
  await expect(compilerStatus(page)).toContainText("1 rule compiles");
  await checkAccessibility();
  await checkNarrow(page);
  await page.getByRole("button", { name: "Run query" }).click();
  await expect(page.getByText("Not seen", { exact: true })).toBeVisible();

  await page.getByRole("button", { name: "Edit" }).click();
  await expect(page.getByLabel("Name")).toHaveValue("script-downloader");
  await replaceSource(page, RULE);
  await editor(page).press("ControlOrMeta+Enter");
  const files = page.getByRole("table", { name: "Matches" }).getByRole("rowheader");
  await expect(files).toHaveCount(7);
  await expect(page).toHaveURL(/\/queries\/script-downloader/);
  await page.reload();
  await expect(page.getByRole("group", { name: "Matching files" })).toContainText("of 47 searched");
  await expect(page.getByRole("group", { name: "Expires" })).toContainText("in 7d");
  await checkAccessibility();
  await checkNarrow(page);
  await files.getByRole("link").first().click();
  await expect(page.getByRole("region", { name: "Result" })).toBeVisible();
  await expect(page.getByRole("table", { name: "Rules that matched" })).toBeHidden();
  await page.goBack();
  expect(await inbox()).toBe(0);

  await deployQuery(page);
  await expect.poll(inbox).toBe(7);
  await expect(editor(page)).toContainText("2 of them");
  await replaceSource(page, STRICTER_RULE);
  await page.getByRole("button", { name: "Deploy" }).click();
  const dialog = page.getByRole("dialog");
  await expect(dialog).toContainText(/loses 3 open findings/i);
  await expect(dialog.getByText("sync.ps1")).toHaveCount(3);

  await page.goto("/queries/script-downloader");
  await expect(page.getByText("script-downloader is deployed")).toBeVisible();
});

test("an editor that loads late leaves the focus where the user has put it", async ({ page, cluster, signIn }) => {
  const tenant = newTenant();
  cluster.addCorpus(tenant, "endpoints", FILES);
  const release = await hold(page, "**/assets/editor.js*");
  await signIn({ role: "analyst", tenant, path: "/search" });
  await pasteIntoSearch(page, RULE.replace("2 of them", "2 of thm"));
  const name = page.getByRole("textbox", { name: "Name", exact: true });
  await name.fill("her");

  release();
  await expect(editor(page)).toContainText("Script_Downloader");
  await page.keyboard.type("on");
  await expect(name).toHaveValue("heron");

  await page.getByRole("list", { name: "Problems" }).getByRole("button").first().click();
  await expect(editor(page)).toBeFocused();
});
