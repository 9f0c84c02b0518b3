// Starts the UI.

import "./styles/tokens.css";
import "./styles/base.css";
import "./ui";

import { QueryClientProvider } from "@tanstack/react-query";
import { createRoot } from "react-dom/client";
import { Route, Switch } from "wouter";

import { queryClient } from "./api/client";
import { Layout } from "./app/Layout";
import { applyTheme, savedTheme } from "./app/theme";
import { LoginPage } from "./session/LoginPage";
import { SessionGate } from "./session/SessionGate";

applyTheme(savedTheme());
createRoot(document.getElementById("root") as HTMLElement).render(
  <QueryClientProvider client={queryClient}>
    <Switch>
      <Route path="/login" component={LoginPage} />
      <Route>
        <SessionGate>{(session) => <Layout session={session} />}</SessionGate>
      </Route>
    </Switch>
  </QueryClientProvider>,
);
