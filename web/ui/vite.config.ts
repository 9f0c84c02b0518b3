// Builds the bundle that the web server embeds. File names are fixed, because the server lists them.

import { readdirSync, readFileSync } from "node:fs";

import react from "@vitejs/plugin-react";
import { defineConfig, type Plugin } from "vite";

/** Writes `licenses.txt`, which holds the license of every bundled package, including the fonts. */
function licenses(): Plugin {
  return {
    name: "licenses",
    generateBundle(_, bundle) {
      const modules = Object.values(bundle).flatMap((output) =>
        output.type === "chunk" ? output.moduleIds : output.originalFileNames,
      );
      const packages = new Set(modules.flatMap((id) => /node_modules\/((?:@[^/]+\/)?[^/]+)/.exec(id)?.[1] ?? []));
      const source = [...packages]
        .sort()
        .map(notice)
        .join(`\n${"-".repeat(80)}\n\n`);
      this.emitFile({ type: "asset", fileName: "licenses.txt", source });
    },
  };
}

function notice(name: string): string {
  const directory = new URL(`node_modules/${name}/`, import.meta.url);
  const { version, license } = JSON.parse(readFileSync(new URL("package.json", directory), "utf8"));
  const file = readdirSync(directory)
    .sort()
    .find((entry) => /^licen[cs]e/i.test(entry));
  const text = file ? `\n${readFileSync(new URL(file, directory), "utf8").trim()}\n` : "";
  return `${name} ${version} (${license})\n${text}`;
}

function assetName({ names: [name = ""] }: { names: string[] }): string {
  if (name.endsWith(".woff2")) return name.startsWith("inter") ? "assets/inter.woff2" : "assets/mono.woff2";
  return "assets/app[extname]";
}

export default defineConfig({
  plugins: [react(), licenses()],
  build: {
    assetsInlineLimit: 0,
    chunkSizeWarningLimit: 800,
    cssCodeSplit: false,
    // Older targets would replace `light-dark()` with a polyfill.
    cssTarget: ["chrome123", "firefox120", "safari17.5"],
    modulePreload: false,
    reportCompressedSize: false,
    rolldownOptions: {
      output: { entryFileNames: "assets/app.js", chunkFileNames: "assets/[name].js", assetFileNames: assetName },
    },
  },
});
