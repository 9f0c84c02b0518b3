// The fixtures of the browser tests.

import { join } from "node:path";

import { AxeBuilder } from "@axe-core/playwright";
import { test as base, expect, type Page } from "@playwright/test";

import { Cluster, type Login } from "./cluster";
import { TestServer } from "./server";

export { expect };

/** The header that the server requires on changes from a browser session. */
export const CSRF_HEADER = { "X-Requested-With": "dragnet" };

interface Fixtures {
  cluster: Cluster;
  server: TestServer;
  /** Logs in and opens `path`, which is the overview by default. */
  signIn: (options?: Login & { path?: string }) => Promise<void>;
  /** Fails if axe finds a violation on the current page in either theme. */
  checkAccessibility: () => Promise<void>;
  /** The origins that the page may contact. Tests of single sign-on add their provider. */
  allowedOrigins: string[];
}

export const test = base.extend<Fixtures>({
  // eslint-disable-next-line no-empty-pattern -- Playwright reads a fixture's dependencies from this pattern.
  cluster: async ({}, use) => {
    const { url, dir, addresses } = JSON.parse(process.env.DRAGNET_TEST_CLUSTER ?? "");
    await use(new Cluster(url, dir, addresses));
  },

  // eslint-disable-next-line no-empty-pattern -- As above.
  server: async ({}, use) => {
    const server = new TestServer();
    await server.listen();
    await use(server);
    server.close();
  },

  baseURL: ({ cluster }, use) => use(cluster.url),

  allowedOrigins: ({ cluster }, use) => use([cluster.url]),

  // Every test fails on a CSP violation, an uncaught error, an `alert()` or a request to another host.
  context: async ({ context, allowedOrigins }, use) => {
    const problems: string[] = [];
    context.on("weberror", (error) => problems.push(`uncaught error: ${error.error().stack}`));
    context.on("console", (message) => {
      if (message.text().includes("Content Security Policy")) problems.push(message.text());
    });
    context.on("dialog", (dialog) => {
      if (dialog.type() !== "beforeunload") problems.push(`script opened a dialog: ${dialog.message()}`);
      void dialog.accept();
    });
    context.on("request", (request) => {
      const { protocol, origin } = new URL(request.url());
      if (protocol !== "data:" && !allowedOrigins.includes(origin)) problems.push(`request to ${request.url()}`);
    });
    // Tries a new bundle without rebuilding the server.
    const dist = process.env.DRAGNET_UI_DIST;
    if (dist)
      await context.route("**/assets/*", (route) =>
        route.fulfill({ path: join(dist, new URL(route.request().url()).pathname) }),
      );
    await use(context);
    expect(problems).toEqual([]);
  },

  signIn: ({ page, cluster }, use) =>
    use(async ({ path = "/", ...login } = {}) => {
      const token = new URL(cluster.loginLink(login)).hash.slice(1);
      const response = await page.request.post("/api/v1/auth/link", {
        data: { token },
        headers: CSRF_HEADER,
      });
      await expect(response).toBeOK();
      await page.goto(path);
    }),

  checkAccessibility: ({ page }, use) =>
    use(async () => {
      // The themes differ only in their colors, so the second run checks only contrast.
      const axe = () => new AxeBuilder({ page }).setLegacyMode().options({ resultTypes: ["violations"] });
      await page.emulateMedia({ colorScheme: "dark" });
      const dark = await axe().withRules("color-contrast").analyze();
      await page.emulateMedia({ colorScheme: "light" });
      const light = await axe().analyze();
      const violations = Object.entries({ light, dark }).flatMap(([theme, { violations }]) =>
        violations.flatMap(({ id, nodes }) =>
          nodes.map((node) => `${theme}: ${id}: ${node.html}\n${node.failureSummary}`),
        ),
      );
      expect(violations).toEqual([]);
    }),
});

/** Fails if the page, or a part of it, scrolls sideways in a window 420 px wide. */
export async function checkNarrow(page: Page) {
  const size = page.viewportSize();
  await page.setViewportSize({ width: 420, height: 900 });
  const scrolling = () =>
    page.locator("html, div, section, dialog").evaluateAll((elements) =>
      elements
        .filter((it) => it.scrollWidth > it.clientWidth + 1)
        .filter((it) => it === document.documentElement || getComputedStyle(it).overflowX === "auto")
        .map((it) => `${it.tagName} ${it.className}`),
    );
  await expect.poll(scrolling).toEqual([]);
  if (size) await page.setViewportSize(size);
}

/** Returns the name of a tenant that no test has used. */
export function newTenant(): string {
  return `tenant-${crypto.randomUUID().slice(0, 8)}`;
}
