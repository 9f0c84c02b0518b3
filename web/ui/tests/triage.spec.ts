import { join } from "node:path";

import type { Route } from "@playwright/test";

import { CONTENT, series, writeFiles } from "./support/samples";
import { checkNarrow, CSRF_HEADER, expect, newTenant, test } from "./support/test";

const RULE = 'rule needle { strings: $a = "needle" condition: $a }';

test("the search box finds an earlier note", async ({ page, cluster, signIn }) => {
  const tenant = newTenant();
  const run = (...args: string[]) => cluster.run("--tenant", tenant, ...args);
  cluster.addCorpus(tenant, "files", { "first.txt": "a needle", "second.txt": "another needle" });
  writeFiles(join(cluster.dir, tenant), { "words.yar": RULE });
  run("rules", "push", join(cluster.dir, tenant, "words.yar"));
  cluster.waitForHunts(tenant);
  const id = /id ([\da-f]{32})/.exec(run("findings", "--path", "second.txt"))?.[1] ?? "";
  run("triage", "note", "see INC-42", id);
  run("triage", "note", "asked the owner", id);

  await signIn({ role: "analyst", tenant, path: "/findings" });
  const rows = page.getByRole("row").filter({ hasText: "needle" });
  await expect(rows).toHaveCount(2);
  await page.getByRole("searchbox", { name: "Search findings" }).fill("inc-42");
  await expect(rows).toHaveText([/second\.txt/]);
});

test("keyboard decisions show at once, are sent in batches, and are never lost silently", async ({
  page,
  cluster,
  signIn,
  checkAccessibility,
}) => {
  const tenant = newTenant();
  cluster.addCorpus(tenant, "files", series(4, "host-#/miner.json", CONTENT.miner));
  cluster.pushRules(tenant, "intrusions");
  cluster.waitForHunts(tenant);
  await signIn({ role: "analyst", tenant, path: "/findings?closed=true" });
  const rows = page.getByRole("row").filter({ hasText: "miner.json" });
  const pane = page.getByRole("region", { name: "Finding", exact: true });
  await expect(rows).toHaveCount(4);

  const held: Route[] = [];
  await page.route("**/findings/triage", (route) => void held.push(route));
  async function nextRequest(state: string, findings: number) {
    await expect.poll(() => held.length).toBe(1);
    const route = held.pop() as Route;
    expect(route.request().postDataJSON()).toEqual({
      state,
      ids: Array(findings).fill(expect.any(String)),
      undoable: true,
    });
    return route;
  }

  // The last finding gets 3 decisions, and the third must not join the batch of the first.
  await page.keyboard.type("j4j4j4j4");
  await page.keyboard.press("Enter");
  await expect(pane.getByRole("button", { name: "False positive", pressed: true })).toBeVisible();
  await page.keyboard.press("2");
  await expect(pane.getByRole("button", { name: "In progress", pressed: true })).toBeVisible();
  await page.keyboard.press("4");
  await expect(rows).toHaveText(Array(4).fill(/False positive/));

  // The fixture accepts every prompt, so a synthetic event checks the guard without leaving the page.
  const asksBeforeLeaving = () => page.evaluate(() => !dispatchEvent(new Event("beforeunload", { cancelable: true })));
  expect(await asksBeforeLeaving()).toBe(true);

  await page.getByRole("link", { name: "Overview" }).click();
  await (await nextRequest("false_positive", 1)).continue();
  await (await nextRequest("false_positive", 3)).abort();
  await (await nextRequest("in_progress", 1)).continue();
  await (await nextRequest("false_positive", 1)).continue();
  const failure = page.getByRole("alert").filter({ hasText: "Failed to save 2 decisions" });
  await expect(failure.getByRole("listitem")).toHaveText(Array(2).fill(/False positive: Miner_Pool_Config in .*json/));

  await page.goBack();
  await expect(rows).toHaveText([/False positive/, /New/, /New/, /False positive/]);
  expect(await asksBeforeLeaving()).toBe(true);
  await checkAccessibility();

  await failure.getByRole("button", { name: "Try again" }).click();
  await (await nextRequest("false_positive", 2)).continue();
  await expect.poll(asksBeforeLeaving).toBe(false);
  await page.reload();
  await expect(rows).toHaveText(Array(4).fill(/False positive/));

  // After a 404, each finding is sent alone. Logging out waits for that, and stops at the failure.
  const notFound = { status: 404, json: { error: { code: "not_found", message: "there is no such finding" } } };
  await page.keyboard.press("Escape");
  await page.keyboard.type("kxkx2");
  await page.getByRole("button", { name: "Log out" }).click();
  await expect(page.getByText("Saving your decisions…")).toBeVisible();
  await (await nextRequest("in_progress", 2)).fulfill(notFound);
  await (await nextRequest("in_progress", 1)).fulfill(notFound);
  await (await nextRequest("in_progress", 1)).continue();
  await expect(page.getByText("Some decisions were not saved")).toBeVisible();
  await expect(rows).toHaveText([/False positive/, /In progress/, /False positive/, /False positive/]);
  await checkNarrow(page);
  await page.getByRole("button", { name: "Discard" }).click();
  await expect(page.getByText("Failed to save")).toBeHidden();
  expect(await asksBeforeLeaving()).toBe(false);

  // Closed rows stay until the list is reloaded, and the cursor passes over them.
  await page.goto("/findings?state=false_positive");
  await expect(rows).toHaveCount(3);
  await page.keyboard.type("jj333");
  await expect(rows).toHaveText(Array(3).fill(/Resolved/));
  await page.getByRole("button", { name: "Log out" }).click();
  await (await nextRequest("resolved", 1)).continue();
  await (await nextRequest("resolved", 2)).continue();
  await expect(page).toHaveURL(/\/login/);
  expect(cluster.run("--tenant", tenant, "triage", "list").match(/resolved/g)).toHaveLength(3);
});

test("decisions, assignments and suppressions can be undone, in the inbox and on a file's page", async ({
  page,
  cluster,
  signIn,
  checkAccessibility,
}) => {
  const tenant = newTenant();
  const run = (...args: string[]) => cluster.run("--tenant", tenant, ...args);
  cluster.addCorpus(tenant, "files", { ...series(51, "miner-#.json", CONTENT.miner), "note.txt": CONTENT.note("1") });
  cluster.pushRules(tenant, "intrusions");
  cluster.waitForHunts(tenant);
  await signIn({ role: "analyst", tenant, path: "/findings?sort=severity" });
  const pages = page.getByRole("navigation", { name: "Pages" });
  const current = page.getByRole("table", { name: "Findings" }).locator("[aria-current]");
  const dialog = page.getByRole("dialog");
  await expect(pages).toContainText("1–50 of 52");
  const api = `/api/v1/tenants/${tenant}/findings`;
  const { items } = await (await page.request.get(`${api}?sort=severity`)).json();
  const data = { ids: [items[0].id], state: "in_progress", assignee: "dana" };
  await expect(await page.request.post(`${api}/triage`, { data, headers: CSRF_HEADER })).toBeOK();

  // An undo returns the cursor to its finding.
  await page.keyboard.type("j4");
  await expect(pages).toContainText("of 51");
  await page.keyboard.press("z");
  await expect(current).toHaveText(/critical.*In progress.*Ransom_Note.*dana/);

  // Two keys ask before they close a critical finding, and the undo spares another user's later decision.
  await page.keyboard.type("a3");
  await expect(dialog).toContainText("This closes 50 open findings");
  await expect(dialog.getByRole("listitem")).toHaveText(["1 critical", "49 medium"]);
  await checkAccessibility();
  await dialog.getByRole("button", { name: "Update 50 findings" }).click();
  await expect(pages).toContainText("1–2 of 2");
  run("triage", "set", "false_positive", items[1].id);
  await page.getByRole("button", { name: "Undo" }).click();
  await expect(page.getByText(/Restored 49 findings\. Not undone: .* changed 1 finding after you/)).toBeVisible();
  await expect(pages).toContainText("1–50 of 51");

  await page.getByRole("table", { name: "Findings" }).locator(".row-link").last().focus();
  await page.keyboard.press("j");
  await expect(pages).toContainText("51–51 of 51");
  await expect(current.locator(".row-link")).toBeFocused();
  await page.keyboard.press("k");
  await expect(page.locator(".row-link").nth(49)).toBeFocused();

  await page.keyboard.press("s");
  await dialog.getByLabel("Reason").fill("Lab sample");
  await dialog.getByRole("button", { name: "Suppress", exact: true }).click();
  await expect(pages).toContainText("of 50");
  await page.keyboard.press("z");
  await expect(pages).toContainText("of 51");

  await page.goto(`/files/${items[0].sha256}`);
  const assignment = page.getByRole("group", { name: "Assignment" });
  await expect(assignment).toContainText("dana");
  await page.keyboard.type("m3");
  await expect(assignment).toContainText("analyst");
  await expect(page.getByRole("button", { name: "Resolved", pressed: true })).toBeVisible();
  await page.keyboard.type("zz");
  await expect(assignment).toContainText("dana");
  await expect(page.getByRole("button", { name: "In progress", pressed: true })).toBeVisible();
  await page.keyboard.press("t");
  await expect(dialog.getByLabel("Assignee")).toHaveValue("dana");
});

test("an unknown corpus in the filter is named", async ({ page, signIn }) => {
  await signIn({ role: "analyst", tenant: newTenant(), path: "/findings?corpus=typo" });
  await expect(page.getByText("there is no corpus typo")).toBeVisible();
});

test("deploying warns about an unrouted rule, and a destination opts in to triage", async ({
  page,
  cluster,
  server,
  signIn,
}) => {
  const tenant = newTenant();
  const run = (...args: string[]) => cluster.run("--tenant", tenant, ...args);
  writeFiles(join(cluster.dir, tenant), { "words.yar": RULE });
  run("rules", "push", join(cluster.dir, tenant, "words.yar"));
  run("alerts", "add", "siem", "--url", server.origin, "--min-severity", "high");

  await signIn({ role: "admin", tenant, path: "/rules/words" });
  await page.getByRole("button", { name: "Deploy" }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Deploy" }).click();
  await expect(page.getByText("No alert destination would receive the findings of 1 rule: needle")).toBeVisible();

  await page.getByRole("link", { name: "Show destinations" }).click();
  await page.getByRole("link", { name: "siem", exact: true }).click();
  await page.getByRole("button", { name: "Edit" }).click();
  await page.getByLabel("Send changes of state, note and assignee").check();
  await page.getByRole("button", { name: "Save" }).click();
  await expect.poll(() => run("alerts", "show", "siem")).toContain("changes of state, note and assignee are sent");
});
