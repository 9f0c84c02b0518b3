// Keeps the sidebar usable if a page fails to render, for example because the editor's code could not be loaded.

import { Component, type ReactNode } from "react";

import { ErrorState, Page } from "../ui";

export class ErrorBoundary extends Component<{ children: ReactNode }, { error?: unknown }> {
  state: { error?: unknown } = {};

  static getDerivedStateFromError(error: unknown) {
    return { error };
  }

  render() {
    if (!this.state.error) return this.props.children;
    return (
      <Page title="Error">
        <ErrorState error={this.state.error} onRetry={() => location.reload()} />
      </Page>
    );
  }
}
