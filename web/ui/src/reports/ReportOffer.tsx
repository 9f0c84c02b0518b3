// Offers to check as a report what a look-up by hash covers only in part.

import { FileSearch } from "lucide-react";

import { useTenant } from "../session/tenant";
import { Button, ErrorNotice, Notice } from "../ui";
import { useExtraction } from "./review";

/** `source` is the text or the files of the look-up. */
export function ReportOffer({ source }: { source: string | File[] }) {
  const { can } = useTenant();
  const { read, request } = useExtraction();
  if (!can("Reports/PutReport")) return null;
  const action = (
    <Button size="small" variant="primary" icon={FileSearch} busy={request.isPending} onClick={() => read(source)}>
      Check as a report
    </Button>
  );
  return (
    <>
      <Notice tone="accent" action={action}>
        A look-up uses only hashes. A report also searches for domains, IP addresses, URLs, file names and YARA rules.
      </Notice>
      <ErrorNotice error={request.error} />
    </>
  );
}
