import { IMPLANT, sha256 } from "./support/samples";
import { expect, test } from "./support/test";

const ANALYST_SECTIONS = [
  "Overview",
  "Findings",
  "Hosts",
  "Suppressions",
  "Search",
  "Reports",
  "Scan",
  "Rules",
  "Feeds",
  "Hunts",
  "Corpora",
  "Alert destinations",
  "Cluster",
  "API tokens",
];
const IMPLANT_PAGE = `/files/${sha256(IMPLANT)}`;

test("a viewer cannot open findings", async ({ page, signIn }) => {
  await signIn({ role: "viewer", path: IMPLANT_PAGE });
  await expect(page.getByRole("navigation", { name: "Main" }).getByRole("link")).toHaveText([
    "Overview",
    "Rules",
    "Feeds",
    "Hunts",
    "Corpora",
    "Alert destinations",
    "Cluster",
    "API tokens",
  ]);
  await expect(page.getByRole("list", { name: "Detect" }).getByRole("link")).toHaveText(["Rules", "Feeds", "Hunts"]);
  await expect(page.getByRole("navigation", { name: "Main" })).not.toContainText("Triage");
  await expect(page.getByText("Your role cannot open this page")).toBeVisible();
  await expect(page.getByLabel("Quick find")).toBeHidden();
  expect((await page.request.get("/api/v1/tenants/default/findings")).status()).toBe(403);
});

for (const { role, sections, downloads } of [
  { role: "analyst", sections: ANALYST_SECTIONS, downloads: 0 },
  { role: "curator", sections: ANALYST_SECTIONS, downloads: 1 },
  { role: "admin", sections: [...ANALYST_SECTIONS, "Users", "Audit log"], downloads: 1 },
] as const) {
  test(`the ${role} role sees only its own sections and actions`, async ({ page, signIn }) => {
    await signIn({ role, path: IMPLANT_PAGE });
    await expect(page.getByRole("table", { name: "Rules that matched" })).toBeVisible();
    await expect(page.getByRole("navigation", { name: "Main" }).getByRole("link")).toHaveText([...sections]);
    await expect(page.getByRole("button", { name: "Download" })).toHaveCount(downloads);
  });
}

test("a user of one tenant sees nothing of another", async ({ page, signIn }) => {
  await signIn({ tenant: "research", path: "/findings" });
  await expect(page.getByRole("navigation", { name: "Pages" })).toContainText("1–3 of 3");
  await page.getByRole("button", { name: "Dragnet research, switch tenant" }).click();
  await expect(page.getByRole("menuitem")).toHaveText(["research"]);

  await page.goto(IMPLANT_PAGE);
  await expect(page.getByRole("alert")).toContainText("Not found");
  await page.goto("/findings?tenant=default");
  await expect(page.getByText("You have no role in this tenant")).toBeVisible();
  expect((await page.request.get("/api/v1/tenants/default/findings")).status()).toBe(403);
});

test("an admin of all tenants switches between them", async ({ page, signIn }) => {
  await signIn({ tenant: "*", path: "/findings?corpus=mail" });
  await page.getByRole("button", { name: "Dragnet default, switch tenant" }).click();
  await page.getByRole("menuitem", { name: "research" }).click();
  await expect(page).toHaveURL("/findings?tenant=research");
  await expect(page.getByRole("navigation", { name: "Pages" })).toContainText("1–3 of 3");

  await page.getByRole("button", { name: "Dragnet research, switch tenant" }).click();
  await page.getByRole("menuitem", { name: "Other tenant" }).click();
  await page.getByLabel("Tenant name").fill("unused");
  await page.getByRole("button", { name: "Open" }).click();
  await expect(page.getByText("No findings yet")).toBeVisible();
});

test("shortcuts open sections and help, and the theme is remembered", async ({ page, signIn, checkAccessibility }) => {
  await signIn({ path: "/missing" });
  await expect(page.getByText("This page does not exist")).toBeVisible();
  await page.keyboard.type("gt");
  await expect(page.getByRole("heading", { name: "API tokens" })).toBeVisible();
  await page.keyboard.press("?");
  await expect(page.getByRole("dialog", { name: "Keyboard shortcuts" })).toBeVisible();
  await checkAccessibility();
  await page.keyboard.press("Escape");

  await page.getByRole("button", { name: "Dark theme" }).click();
  await page.reload();
  await expect(page.locator("html")).toHaveCSS("color-scheme", "dark");
});
