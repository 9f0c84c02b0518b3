import type { Page } from "@playwright/test";

import { CONTENT } from "./support/samples";
import { isSignedWith } from "./support/server";
import { expect, newTenant, test } from "./support/test";

const button = (page: Page, name: string) => page.getByRole("button", { name, exact: true });

async function copySecret(page: Page): Promise<string> {
  const secret = await page.getByText(/^whsec_/).innerText();
  await button(page, "Done").click();
  return secret;
}

test("an approved destination gets signed alerts that link to their findings", async ({
  page,
  cluster,
  server,
  signIn,
  checkAccessibility,
}) => {
  const tenant = newTenant();
  const choose = async (name: string) => {
    await button(page, "Destination actions").click();
    await page.getByRole("menuitem", { name }).click();
  };
  await signIn({ role: "analyst", tenant, path: "/alerts" });
  await button(page, "New destination").click();
  await page.getByLabel("Name").fill("siem");
  await page.getByLabel("URL").fill(`${server.origin}/private-path`);
  await page.getByText("Send only some findings").click();
  await page.getByLabel("Minimum severity").selectOption("critical");
  await button(page, "Add destination").click();
  const secret = await copySecret(page);

  cluster.addCorpus(tenant, "www", { "shell.php": CONTENT.php("1"), "shell.jsp": CONTENT.jsp("2") });
  cluster.pushRules(tenant, "webshells");
  await expect(page.getByRole("group", { name: "Pending" })).toContainText("1");
  await expect(button(page, "Send a test")).toBeDisabled();
  await expect(button(page, "Approve")).toBeHidden();

  // An admin's edit must not approve a URL that the form does not show.
  await signIn({ tenant, path: "/alerts/siem" });
  await button(page, "Edit").click();
  await page.getByLabel("Tags").fill("php, java");
  await checkAccessibility();
  await button(page, "Save").click();
  await expect(page.getByRole("region", { name: "Filter and content" })).toContainText("php, java");
  await expect(page.getByText("private-path")).toBeHidden();
  expect(server.requests).toEqual([]);

  await button(page, "Approve").click();
  await expect(page.getByRole("dialog")).toContainText(server.origin);
  await button(page, "Approve destination").click();
  await expect(page.getByRole("group", { name: "Delivered" })).toContainText("1");
  expect(server.requests.map((request) => isSignedWith(request, secret))).toEqual([true]);
  const link = /http:[^"]+finding=[\da-f]+/.exec(server.requests[0]?.body ?? "")?.[0];
  await page.goto(String(link));
  await expect(page.getByRole("region", { name: "Finding" })).toContainText("shell.php");
  await page.goBack();

  await choose("Rotate secret");
  await button(page, "Rotate secret").click();
  const rotated = await copySecret(page);
  await button(page, "Send a test").click();
  await expect(page.getByText("The receiver accepted the test alert with status 200")).toBeVisible();
  expect(server.requests.map((request) => isSignedWith(request, rotated))).toEqual([false, true]);

  server.response.status = 503;
  await choose("Replay findings");
  await button(page, "Replay").click();
  await expect(page.getByRole("alert")).toContainText("503");
  await choose("Remove");
  await expect(page.getByRole("dialog")).toContainText("1 pending alert will not be sent");
  await button(page, "Remove destination").click();
  await expect(page.getByText("No destinations yet")).toBeVisible();
});

test("a destination sends secret headers, and pauses when its receiver is gone", async ({
  page,
  cluster,
  server,
  signIn,
  checkAccessibility,
}) => {
  const tenant = newTenant();
  const delivery = page.getByRole("region", { name: "Delivery" });
  const addHeader = async (number: number, name: string, value: string) => {
    await button(page, "Add header").click();
    await page.keyboard.type(name);
    await expect(page.getByLabel(`Header ${number}`, { exact: true })).toHaveValue(name);
    await page.getByLabel(`Value ${number}`).fill(value);
  };
  /** Edits the destination, and returns the header of a test alert. */
  const editAndTest = async (edit: () => Promise<void>) => {
    const sent = server.requests.length;
    await button(page, "Edit").click();
    await edit();
    await button(page, "Save").click();
    await expect(page.getByRole("dialog")).toBeHidden();
    await button(page, "Send a test").click();
    await expect(page.getByText("The receiver accepted the test alert")).toBeVisible();
    return server.requests.slice(sent).map(({ headers }) => headers["x-api-key"]);
  };
  await signIn({ tenant, path: "/alerts" });
  await button(page, "New destination").click();
  await page.getByLabel("Name").fill("siem");
  await page.getByLabel("URL").fill(server.origin);
  await page.getByText("Secret headers", { exact: true }).click();
  await addHeader(1, "X-Api-Key: ", "first");
  await addHeader(2, "x-api-key", "repeated");
  await checkAccessibility();
  await button(page, "Add destination").click();
  await expect(page.getByRole("alert")).toContainText("Two secret headers have the same name");
  await button(page, "Remove header 2").click();
  await button(page, "Add destination").click();
  await copySecret(page);
  await expect(delivery).toContainText("x-api-key");

  expect(await editAndTest(() => page.getByLabel("Alert on files that could not be scanned").check())).toEqual([
    "first",
  ]);
  const replace = async () => {
    await button(page, "Replace headers").click();
    await page.keyboard.type("second");
  };
  expect(await editAndTest(replace)).toEqual(["second"]);
  expect(await editAndTest(() => button(page, "Remove headers").click())).toEqual([undefined]);
  await expect(delivery).not.toContainText("x-api-key");

  server.response.status = 410;
  cluster.addCorpus(tenant, "www", { "shell.php": CONTENT.php("1") });
  cluster.pushRules(tenant, "webshells");
  await expect(page.getByRole("alert")).toContainText("The receiver responded with 410 Gone");
  await expect(page.getByText("Paused: the receiver is gone (410)")).toBeVisible();
  server.response.status = 200;
  await button(page, "Resume").click();
  await expect(page.getByRole("group", { name: "Delivered" })).toContainText("1");
  await expect(page.getByRole("alert")).toBeHidden();
});

test("a feed deploys updates, and says why it does not", async ({ page, server, signIn, checkAccessibility }) => {
  const serve = (...names: string[]) => {
    server.response.body = names
      .map((name) => `rule ${name} { strings: $a = "text ${name}" condition: $a }\n`)
      .join("");
  };
  const updates = page.getByRole("region", { name: "Updates" });
  serve("a", "b", "c", "d");
  await signIn({ tenant: newTenant(), path: "/feeds" });
  await button(page, "New feed").click();
  await page.getByLabel("Ruleset").fill("community");
  await page.getByLabel("Source").selectOption("url");
  await page.getByLabel("URL").fill(`${server.origin}/rules.yar`);
  await button(page, "Add feed").click();
  await expect(updates).toContainText("community, version 1");

  server.response.body = "rule broken { condition: misspelled }";
  await button(page, "Poll now").click();
  await expect(page.getByRole("alert")).toContainText("misspelled");
  await expect(button(page, "Accept")).toBeHidden();

  serve("a");
  await button(page, "Poll now").click();
  await expect(button(page, "Accept")).toBeVisible();
  await checkAccessibility();
  await button(page, "Accept").click();
  await button(page, "Accept update").click();
  await updates.getByRole("link", { name: "community, version 2" }).click();
  await expect(page.getByRole("list", { name: "Versions" }).getByText("Feed revision")).toHaveCount(2);

  await page.getByRole("link", { name: "Show the feed" }).click();
  await button(page, "Feed actions").click();
  await page.getByRole("menuitem", { name: "Remove" }).click();
  await button(page, "Remove feed").click();
  await expect(page.getByText("No feeds yet")).toBeVisible();
});

test("a feed sends its key in a header, and reports skipped rows", async ({
  page,
  server,
  signIn,
  checkAccessibility,
}) => {
  server.response.body = `${"ab".repeat(32)}\n${"cd".repeat(31)}\n`;
  await signIn({ tenant: newTenant(), path: "/feeds" });
  await button(page, "New feed").click();
  await page.getByLabel("Ruleset").fill("iocs");
  await page.getByLabel("Source").selectOption("url");
  await page.getByLabel("URL").fill(`${server.origin}/list.txt?limit=5`);
  await page.getByText("Credentials and certificates").click();
  await page.getByLabel("Password or token").fill("hunter2");
  await page.getByLabel("Header name").fill("Auth-Key");
  await button(page, "Add feed").click();
  await expect(page.getByRole("region", { name: "Updates" })).toContainText("1 hash from 1 file");
  await expect(page.getByText("Parts of the source are skipped")).toBeVisible();
  await expect(page.getByRole("region", { name: "Settings" })).toContainText("auth-key");
  expect(server.requests[0]?.headers["auth-key"]).toBe("hunter2");
  await checkAccessibility();
});

test("a held update is accepted without its noisy rule", async ({
  page,
  cluster,
  server,
  signIn,
  checkAccessibility,
}) => {
  const tenant = newTenant();
  const rule = (name: string, text: string) => `rule ${name} { strings: $a = "${text}" condition: $a }\n`;
  cluster.addCorpus(tenant, "goodware", { "manual.txt": "a harmless manual" });
  cluster.pushRules(tenant, "webshells");
  cluster.waitForHunts(tenant);
  server.response.body = rule("noisy", "harmless") + rule("wanted", "manual") + rule("quiet", "no file has this");
  const url = `${server.origin}/rules.yar`;
  await signIn({ tenant, path: "/feeds" });
  await button(page, "New feed").click();
  await page.getByLabel("Ruleset").fill("community");
  await page.getByLabel("Source").selectOption("url");
  await page.getByLabel("URL").fill(url);
  await page.getByText("Checks and compilation").click();
  await page.getByLabel("Known-good corpus").selectOption("goodware");
  await button(page, "Add feed").click();

  const matches = page.getByRole("table", { name: "Rules that matched" });
  await expect(matches.getByRole("rowheader")).toHaveText([/^noisy/, /^wanted/]);
  await expect(matches.getByRole("link")).toHaveText(["manual.txt", "manual.txt"]);
  await expect(page.getByRole("textbox", { name: /^Changes in/ })).toContainText("rule quiet");
  await checkAccessibility();
  await page.getByLabel("Disable wanted").uncheck();
  await button(page, "Accept without 1 rule").click();
  await expect(page.getByRole("dialog")).toContainText("This does not disable 1 rule that matched");
  await page.getByLabel("Reason").fill("Matches our manuals");
  await button(page, "Accept update").click();
  await page.getByRole("link", { name: "community, version 1" }).click();
  await button(page, "Overrides").click();
  const overrides = page.getByRole("table", { name: "Overrides" });
  await expect(overrides.getByRole("rowheader")).toHaveText(["noisy"]);
  await expect(overrides).toContainText(/Disabled\s*Matches our manuals/);
});

test("a role replaces the access key of a destination for tags", async ({ page, server, signIn }) => {
  await signIn({ role: "analyst", tenant: newTenant(), path: "/alerts" });
  await button(page, "New destination").click();
  await page.getByLabel("Name").fill("tags");
  await page.getByLabel("URL").fill(server.origin);
  await page.getByRole("combobox", { name: "Format" }).selectOption("s3-tags");
  await page.getByLabel("Access key").fill("id:key");
  await page.getByLabel("IAM role").fill("arn:tagger");
  await expect(page.getByLabel("Access key")).toBeDisabled();
  const request = page.waitForRequest((request) => request.method() === "PUT");
  await button(page, "Add destination").click();
  const body = (await request).postData();
  expect(body).toContain('"role_arn":"arn:tagger"');
  expect(body).not.toContain("id:key");
});
