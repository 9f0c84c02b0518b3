// The sections in the sidebar.

import {
  Bell,
  BellOff,
  Braces,
  Database,
  FileSearch,
  GitBranch,
  Inbox,
  KeyRound,
  LayoutDashboard,
  type LucideIcon,
  Network,
  Radar,
  ScanSearch,
  ScrollText,
  Server,
  TextSearch,
  Users,
} from "lucide-react";

import { CLUSTER_PAGE, CLUSTER_PERMISSION } from "../cluster/queries";

export interface Section {
  label: string;
  path: string;
  icon: LucideIcon;
  /** The key that opens the section after `g`. */
  key: string;
  /** The permission without which the section is hidden. */
  permission?: string;
}

export const WORK_SECTIONS: Section[] = [
  { label: "Overview", path: "/", icon: LayoutDashboard, key: "o" },
  { label: "Findings", path: "/findings", icon: Inbox, key: "f", permission: "Scan/ListFindings" },
  { label: "Hosts", path: "/hosts", icon: Server, key: "m", permission: "Search/ListHosts" },
  { label: "Reports", path: "/reports", icon: FileSearch, key: "i", permission: "Reports/ListReports" },
  { label: "Suppressions", path: "/suppressions", icon: BellOff, key: "u", permission: "Policy/GetPolicy" },
  { label: "Alerts", path: "/alerts", icon: Bell, key: "l" },
  { label: "Rules", path: "/rules", icon: Braces, key: "r" },
  { label: "Feeds", path: "/feeds", icon: GitBranch, key: "e" },
  { label: "Corpora", path: "/corpora", icon: Database, key: "d" },
  { label: "Hunts", path: "/hunts", icon: Radar, key: "h" },
  { label: "Search", path: "/search", icon: TextSearch, key: "c", permission: "Search/Find" },
  { label: "Scan", path: "/scan", icon: ScanSearch, key: "s", permission: "OnDemand/ScanFile" },
];

export const ADMIN_SECTIONS: Section[] = [
  { label: "Cluster", path: CLUSTER_PAGE, icon: Network, key: "w", permission: CLUSTER_PERMISSION },
  { label: "API tokens", path: "/tokens", icon: KeyRound, key: "t" },
  { label: "Users", path: "/users", icon: Users, key: "p", permission: "Users/ListUsers" },
  { label: "Audit log", path: "/audit", icon: ScrollText, key: "a", permission: "Scan/ListAudit" },
];

export const SECTIONS = [...WORK_SECTIONS, ...ADMIN_SECTIONS];
