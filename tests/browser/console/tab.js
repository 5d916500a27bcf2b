// A browser tab with the console. docs/contributing/testing.md describes the environment variables.

import assert from "node:assert/strict";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import axe from "axe-core";

const { CONSOLE_FROM_DISK, CONSOLE_SCREENSHOTS, CONSOLE_TIMEOUT_MS = 120_000 } = process.env;
const SOURCES = fileURLToPath(new URL("../../../crates/server/src/console/page", import.meta.url));
const LOOKS = [...(CONSOLE_SCREENSHOTS ? [[1280, "dark"], [390, "light"]] : []), [390, "dark"], [1280, "light"]];

export class Tab {
  /** Script errors, violations of the content security policy, and requests to other origins. */
  errors = [];

  static async open(browser, origin) {
    const page = await browser.newPage({ viewport: { width: 1280, height: 900 }, timezoneId: "UTC" });
    const tab = Object.assign(new Tab(), { page, origin });
    page.setDefaultTimeout(Number(CONSOLE_TIMEOUT_MS));
    page.on("pageerror", (error) => tab.errors.push(error.stack));
    page.on("request", (request) => request.url().startsWith(`${origin}/console`) || tab.errors.push(request.url()));
    page.on("console", (message) => {
      if (message.type() === "error" && !message.text().startsWith("Failed to load resource")) tab.errors.push(message.text());
    });
    if (CONSOLE_FROM_DISK) {
      await page.route("**/console/assets/**/*.{js,css}", (route) =>
        route.fulfill({ path: join(SOURCES, route.request().url().split("/assets/")[1]) }));
    }
    await page.goto(`${origin}/console/`);
    return tab;
  }

  /** Opens a page, and waits until the previous one is gone. */
  go(name, query = {}) {
    return this.page.evaluate((hash) => location.hash === hash || new Promise((resolve) => {
      addEventListener("hashchange", () => resolve(), { once: true });
      location.hash = hash;
    }), `#/${name}?${new URLSearchParams(query)}`);
  }

  see(text) {
    return this.page.getByText(text).first().waitFor();
  }

  click(name, role = "button") {
    return this.page.getByRole(role, { name, exact: true }).last().click();
  }

  async enter(label, text) {
    await this.page.getByLabel(label).fill(text);
    await this.page.keyboard.press("Enter");
  }

  async confirm(verb) {
    const dialog = this.page.getByRole("dialog");
    await dialog.getByRole("button", { name: verb }).click();
    await dialog.waitFor({ state: "detached" });
  }

  texts(selector) {
    return this.page.locator(selector).allTextContents();
  }

  /** Verifies that the page fits a phone and a desktop, and that axe finds nothing in either colour scheme. */
  async audit(name) {
    const { page } = this;
    if (await page.evaluate(() => !window.axe)) await page.evaluate(axe.source);
    for (const [width, colorScheme] of LOOKS) {
      const look = `${name}-${width}-${colorScheme}`;
      await page.setViewportSize({ width, height: 900 });
      await page.emulateMedia({ colorScheme });
      const violations = await page.evaluate(async () => {
        const { violations } = await window.axe.run({ resultTypes: ["violations"], preload: false });
        return violations.map(({ id, nodes }) => `${id}: ${nodes[0].html} ${nodes[0].failureSummary}`);
      });
      if (CONSOLE_SCREENSHOTS) await page.screenshot({ path: join(CONSOLE_SCREENSHOTS, `${look}.png`), fullPage: true, caret: "initial" });
      assert.deepEqual(violations, [], look);
      assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), width, look);
    }
  }

  assertNoErrors() {
    assert.deepEqual(this.errors.splice(0), []);
  }
}
