// Keeps unsaved input in the tab's storage, so that it survives navigation, a reload and a login.

import { useCallback, useMemo, useState } from "react";

import { useTenant } from "../session/tenant";
import { toast } from "../ui/Toasts";
import { load, save } from "./storage";

/** The drafts that the storage refused, usually for their size. They last until the page is reloaded. */
const unstored = new Map<string, unknown>();

/** Returns the draft with this name and a function that replaces it. Setting `undefined` discards the draft. */
export function useDraft<T>(name: string): [T | undefined, (value: T | undefined) => void] {
  const { tenant, user } = useTenant();
  const key = `draft.${tenant}.${user}.${name}`;
  const stored = useMemo(() => (unstored.get(key) as T | undefined) ?? load<T>("sessionStorage", key), [key]);
  const [edited, setEdited] = useState<{ key: string; value: T | undefined }>();
  const set = useCallback(
    (value: T | undefined) => {
      setEdited({ key, value });
      if (save("sessionStorage", key, value)) return void unstored.delete(key);
      if (!unstored.has(key)) toast("The browser cannot store this draft. Save it before you reload the page.");
      unstored.set(key, value);
    },
    [key],
  );
  return [edited?.key === key ? edited.value : stored, set];
}
