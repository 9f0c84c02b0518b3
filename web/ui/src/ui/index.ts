// The shared components.

import "./controls.css";
import "./display.css";
import "./layout.css";
import "./list.css";

export { Approval } from "./Approval";
export { Badge, Kbd, Progress, type Tone } from "./Badge";
export { Button, IconButton, Link, LinkButton } from "./Button";
export { ConfirmDialog } from "./ConfirmDialog";
export { Code, CopyButton, Hash } from "./Copy";
export { Dialog } from "./Dialog";
export { Checkbox, Field, FieldGroup, SearchInput, Segmented } from "./Field";
export { Menu } from "./Menu";
export { Card, Facts, Page, Stat } from "./Page";
export { Severity, SEVERITY_LEVELS, severityRank } from "./Severity";
export { ShowMore } from "./ShowMore";
export { describe, EmptyState, ErrorNotice, ErrorState, Loading, Notice, Query } from "./States";
export { Table } from "./Table";
export { Text } from "./Text";
export { Time } from "./Time";
export { hideToast, toast, type ToastAction, Toasts } from "./Toasts";
