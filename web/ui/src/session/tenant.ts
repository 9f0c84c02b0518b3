// The current tenant and the user's access to it.

import { createContext, useContext } from "react";

import type { Schemas } from "../api/client";
import { load } from "../lib/storage";

export interface TenantAccess {
  tenant: string;
  user: string;
  role: Schemas["UserRole"];
  /** Returns whether the role allows an RPC, such as "Scan/ListFindings". The server checks every request itself. */
  can: (permission: string) => boolean;
}

export const TenantContext = createContext<TenantAccess | undefined>(undefined);

export function useTenant(): TenantAccess {
  const access = useContext(TenantContext);
  if (!access) throw new Error("useTenant must be called inside a TenantContext");
  return access;
}

/** Returns the user's access to a tenant, if there is any. */
export function tenantAccess(session: Schemas["Session"], tenant: string): TenantAccess | undefined {
  const grant = session.tenants.find(({ name }) => name === tenant) ?? session.other_tenants;
  if (!grant) return undefined;
  return { tenant, user: session.user, role: grant.role, can: (permission) => grant.permissions.includes(permission) };
}

/** Chooses the tenant for a URL that names none: the last one used, `default`, or the first. */
export function initialTenant(session: Schemas["Session"]): string {
  const names = session.tenants.map(({ name }) => name);
  const preferred = [load<string>("localStorage", "tenant"), "default"];
  return preferred.find((name) => name && names.includes(name)) ?? names[0] ?? "default";
}
