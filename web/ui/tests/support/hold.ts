// Simulates a slow network.

import type { Page } from "@playwright/test";

/** Delays the requests to a URL until the returned function is called. */
export async function hold(page: Page, url: string) {
  let release = () => {};
  const released = new Promise<void>((resolve) => (release = resolve));
  await page.route(url, (route) => released.then(() => route.continue()));
  return release;
}
