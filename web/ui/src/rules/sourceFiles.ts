// Reads the user's files as sources, and has the server convert those that are compressed or documents.

import { useState } from "react";

import { api, unwrap } from "../api/client";
import { fileRequest } from "../lib/upload";
import { useTenant } from "../session/tenant";
import { readSources } from "./sources";

/** Returns a function that reads files, and the warnings about the files that it read last. */
export function useSourceFiles() {
  const { tenant } = useTenant();
  const [warnings, setWarnings] = useState<string[]>([]);

  async function importFile(file: File) {
    const source = await unwrap(api.POST("/tenants/{tenant}/rules/import", fileRequest(tenant, file)));
    setWarnings((earlier) => [...earlier, ...source.warnings]);
    return source.text;
  }

  function read(files: File[]) {
    setWarnings([]);
    return readSources(files, importFile);
  }

  return { read, warnings };
}
