// Downloads all matches of a query after explaining what the user gets.

import { useMutation } from "@tanstack/react-query";
import { Download } from "lucide-react";
import { useState } from "react";

import { api, tenantUrl, unwrap } from "../api/client";
import { useTenant } from "../session/tenant";
import { Button, Code, Dialog, ErrorNotice } from "../ui";
import { useWorkerDownload } from "./workerDownload";

/** Renders nothing for a user who may not download files. */
export function DownloadMatches({ query }: { query: string }) {
  const { tenant, can } = useTenant();
  const [open, setOpen] = useState(false);
  const download = useWorkerDownload();
  // A browser does not show why a download was refused, so the limits are checked first.
  const check = useMutation({
    mutationFn: () => {
      const params = { path: { tenant, query }, query: { check: true } };
      return unwrap(api.GET("/tenants/{tenant}/queries/{query}/download", { params }));
    },
    onSuccess: () => {
      download.mutate(tenantUrl(tenant, `/queries/${encodeURIComponent(query)}/download`));
      setOpen(false);
    },
  });
  if (!can("Files/Download")) return null;
  const close = () => {
    setOpen(false);
    check.reset();
  };

  return (
    <>
      <Button icon={Download} size="small" busy={download.isPending} onClick={() => setOpen(true)}>
        Download files
      </Button>
      {open && (
        <Dialog
          title="Download the matched files"
          onClose={close}
          onSubmit={() => check.mutate()}
          footer={
            <>
              <Button onClick={close}>Cancel</Button>
              <Button type="submit" variant="primary" busy={check.isPending}>
                Download ZIP
              </Button>
            </>
          }
        >
          <p>
            The files may be malware, and the audit log records each one. They come in one ZIP archive with this
            password:
          </p>
          <Code name="password">infected</Code>
          <p className="muted">
            Files are named after their SHA-256, and <code>manifest.json</code> has their paths and rules. If the query
            is incomplete or a file is no longer available, the archive also has <code>INCOMPLETE.txt</code>.
          </p>
          <ErrorNotice error={check.error} />
        </Dialog>
      )}
    </>
  );
}
