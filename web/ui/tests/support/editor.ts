// Works with the rule editor.

import type { Page } from "@playwright/test";

export function editor(page: Page) {
  return page.getByRole("textbox", { name: /^Source of/ });
}

export function compilerStatus(page: Page) {
  return page.getByRole("status", { name: "Compiler" });
}

/** Replaces the text of the open file. */
export async function replaceSource(page: Page, text: string) {
  await editor(page).press("ControlOrMeta+a");
  await page.keyboard.insertText(text);
}

/** Chooses an item of a menu. */
export async function choose(page: Page, menu: string, item: string) {
  await page.getByRole("button", { name: menu }).click();
  await page.getByRole("menuitem", { name: item }).click();
}
