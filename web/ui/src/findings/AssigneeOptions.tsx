// Suggests known users in an input for an assignee.

import { useQuery } from "@tanstack/react-query";

import { api, unwrap } from "../api/client";
import { useTenant } from "../session/tenant";

/** The list for an input with the attribute `list={id}`. Any name can be typed, so a failure only leaves it empty. */
export function AssigneeOptions({ id }: { id: string }) {
  const { tenant } = useTenant();
  const { data } = useQuery({
    queryKey: [tenant, "users", "assignees"],
    queryFn: ({ signal }) => unwrap(api.GET("/tenants/{tenant}/assignees", { params: { path: { tenant } }, signal })),
    staleTime: 60_000,
  });
  return (
    <datalist id={id}>
      {data?.items.map((name) => (
        <option key={name} value={name} />
      ))}
    </datalist>
  );
}
