// The ways to log in: single sign-on, if it is configured, and a login link.

import { useMutation, useQuery } from "@tanstack/react-query";
import { useState } from "react";

import { api, API_ROOT, unwrap } from "../api/client";
import { Button, ErrorNotice, Field } from "../ui";
import { logIn } from "./session";

/** `returnTo` is the page to open after single sign-on. `onLogin` is called after a login with a link. */
export function LoginForm({ returnTo, onLogin }: { returnTo: string; onLogin: () => void }) {
  const [link, setLink] = useState("");
  const config = useQuery({ queryKey: ["/auth/config"], queryFn: () => unwrap(api.GET("/auth/config")) });
  const login = useMutation({ mutationFn: logIn, onSuccess: onLogin });
  const oidc = config.data?.oidc;
  return (
    <form
      className="stack"
      onSubmit={(event) => {
        event.preventDefault();
        login.mutate(link);
      }}
    >
      {oidc && (
        <>
          <a
            className="button button-primary"
            href={`${API_ROOT}/auth/oidc/start?return_to=${encodeURIComponent(returnTo)}`}
          >
            Log in with {oidc.name}
          </a>
          <div className="login-divider muted small">or</div>
        </>
      )}
      <Field
        label="Login link"
        hint={
          <>
            Run <code>dragnet web login</code> to get a single-use link.
          </>
        }
      >
        <input
          required
          autoComplete="off"
          spellCheck={false}
          placeholder={`${location.origin}/login#…`}
          value={link}
          onChange={(event) => setLink(event.target.value)}
        />
      </Field>
      <ErrorNotice error={login.error ?? config.error} />
      <Button type="submit" variant={oidc ? "secondary" : "primary"} busy={login.isPending}>
        Log in
      </Button>
    </form>
  );
}
