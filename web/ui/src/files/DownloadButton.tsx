// Downloads a file after explaining what the user gets.

import { Download } from "lucide-react";
import { useState } from "react";

import { type Schemas, tenantUrl } from "../api/client";
import { download } from "../api/download";
import { useTenant } from "../session/tenant";
import { Button, Code, Dialog } from "../ui";

export function DownloadButton({ file }: { file: Schemas["FileSummary"] }) {
  const { tenant, can } = useTenant();
  const [open, setOpen] = useState(false);
  // An archive member can only be downloaded as part of its archive.
  const source = file.locations.find(({ member }) => member.length === 0) ?? file.locations[0];
  if (!source || !can("Files/Download")) return null;
  const title = source.member.length > 0 ? "Download archive" : "Download";

  return (
    <>
      <Button icon={Download} onClick={() => setOpen(true)}>
        {title}
      </Button>
      {open && (
        <Dialog
          title={source.member.length > 0 ? "Download the archive that contains this file" : "Download this file"}
          onClose={() => setOpen(false)}
          onSubmit={() => {
            download(tenantUrl(tenant, `/files/${source.file_sha256}/download`));
            setOpen(false);
          }}
          footer={
            <>
              <Button onClick={() => setOpen(false)}>Cancel</Button>
              <Button type="submit" variant="primary">
                Download ZIP
              </Button>
            </>
          }
        >
          <p>
            The file may be malware, and the audit log records the download. It comes in a ZIP archive with this
            password:
          </p>
          <Code name="password">infected</Code>
        </Dialog>
      )}
    </>
  );
}
