// Writes the sample files. They contain the strings that the rules in tests/rules look for, but no working code.

import { execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import { mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";

export type Files = Record<string, string | Buffer>;

/** File names that must be shown as text. */
export const HOSTILE_NAMES = {
  markup: "<img src=x onerror=alert('name')>.html",
  bidi: "invoice\u202Efdp.exe",
  control: "two\nlines\u001b[31m.txt",
  formula: "=1+1.txt",
  long: `${"long-name-".repeat(24)}.txt`,
};

/** Sample contents by kind. `id` makes each one unique. */
export const CONTENT = {
  php: (id: string) =>
    `<?php\n// Thumbnail cache ${id}\n$size = $_POST["size"] ?? 128;\n// Inert test sample: eval(base64_decode( is only mentioned.\necho "ok";\n`,
  jsp: (id: string) =>
    `<%-- Health check ${id}. Inert test sample that mentions\n     request.getParameter( and Runtime.getRuntime().exec( --%>\n`,
  env: (id: string) => `APP_NAME=${id}\nDB_HOST=db.example.com\nDB_PASSWORD=changeme\n`,
  form: (id: string) =>
    `<h1>Verify your account</h1>\n<p>Reference ${id}</p>\n<form method="post" action="https://login.example.com/">\n<input type="password" disabled>\n</form>\n`,
  macro: (id: string) => `' Inert test sample ${id}\nSub AutoOpen()\n    ' Mentions WScript.Shell\nEnd Sub\n`,
  markup: (id: string) => `${id}\n<script>alert('content')</script>\n`,
  script: (id: string) =>
    `# Update task ${id}. Inert test sample.\n# $client = New-Object Net.WebClient\n# $text = $client.DownloadString("https://updates.example.com/")\n# Invoke-Expression\n`,
  miner: (id: string) =>
    `{\n  "worker": "${id}",\n  "url": "stratum+tcp://pool.example.com:3333",\n  "donate-level": 0\n}\n`,
  note: (id: string) =>
    `Test sample ${id}\n\nYour files have been encrypted.\nThere is no decryption key, because nothing happened.\n`,
  clean: (id: string) => `Meeting notes ${id}\n\nNothing to report.\n`,
  program: (id: string) =>
    Buffer.concat([
      Buffer.from("MZ"),
      noise(id, 700),
      Buffer.from("\0\0\\\\.\\pipe\\status_4f1c\0\0"),
      noise(`${id} data`, 40),
      Buffer.from("https://cdn.example.com/beacon/checkin").map((byte) => byte ^ 0x2e),
      noise(`${id} end`, 3000),
    ]),
};

export function sha256(content: string | Buffer): string {
  return createHash("sha256").update(content).digest("hex");
}

export function noise(seed: string, length: number): Buffer {
  return createHash("shake256", { outputLength: length }).update(seed).digest();
}

export function writeFiles(directory: string, files: Files) {
  mkdirSync(directory, { recursive: true });
  for (const [name, content] of Object.entries(files)) {
    mkdirSync(dirname(join(directory, name)), { recursive: true });
    writeFileSync(join(directory, name), content);
  }
}

/** Returns a gzipped tar archive, which is built in the temporary directory `scratch`. */
export function archive(scratch: string, files: Files): Buffer {
  writeFiles(scratch, files);
  execFileSync("tar", ["-czf", "archive", "--", ...Object.keys(files)], { cwd: scratch });
  const bytes = readFileSync(join(scratch, "archive"));
  rmSync(scratch, { recursive: true });
  return bytes;
}

/** Returns `count` files. In `pattern`, `#` stands for the file's number. */
export function series(count: number, pattern: string, content: (id: string) => string | Buffer, first = 1): Files {
  const names = Array.from({ length: count }, (_, index) =>
    pattern.replaceAll("#", String(first + index).padStart(2, "0")),
  );
  return Object.fromEntries(names.map((name) => [name, content(name)]));
}

/** A program that is stored under two paths, and that the dataset lists. */
export const IMPLANT = CONTENT.program("implant");

/** Returns the files of each corpus of the tenant `default`. */
export function corpora(scratch: string): Record<string, Files> {
  const shipment = archive(scratch, {
    "readme.txt": CONTENT.clean("shipment"),
    "documents/label.ps1": CONTENT.script("label"),
    [HOSTILE_NAMES.markup]: CONTENT.clean("member"),
  });
  return {
    mail: {
      ...series(14, "inbox/account-notice-#.html", CONTENT.form),
      ...series(9, "inbox/purchase-order-#.vba", CONTENT.macro),
      ...series(60, "inbox/minutes-#.txt", CONTENT.clean),
      ...Object.fromEntries(
        Object.entries(HOSTILE_NAMES).map(([id, name]) => [`quarantine/${name}`, CONTENT.markup(id)]),
      ),
      "inbox/shipment.tar.gz": shipment,
      "inbox/truncated.tar.gz": archive(scratch, { "photo.raw": noise("photo", 50_000) }).subarray(0, 20_000),
      "inbox/recording.wav": Buffer.alloc(2 << 20),
    },
    "web-servers": {
      ...series(6, "shop-#/uploads/thumb.php", CONTENT.php),
      ...series(3, "portal-#/health.jsp", CONTENT.jsp),
      ...series(8, "shop-#/.env.bak", CONTENT.env),
      ...series(40, "shop-#/robots.txt", CONTENT.clean),
    },
    endpoints: {
      ...series(11, "laptop-#/Temp/update.ps1", CONTENT.script),
      ...series(5, "build-#/.cache/config.json", CONTENT.miner),
      ...series(2, "files-#/HOW_TO_RECOVER.txt", CONTENT.note),
      ...series(80, "laptop-#/Documents/notes.txt", CONTENT.clean),
      "laptop-07/AppData/sync-helper.exe": IMPLANT,
      "laptop-12/Downloads/viewer-setup.exe": IMPLANT,
    },
  };
}
