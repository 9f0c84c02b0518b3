// The dialog that lists the keyboard shortcuts.

import { Dialog, Kbd } from "../ui";
import { SHORTCUTS } from "./shortcuts";

export function ShortcutHelp({ onClose }: { onClose: () => void }) {
  return (
    <Dialog title="Keyboard shortcuts" onClose={onClose} wide>
      <div className="shortcuts">
        {SHORTCUTS.map(({ title, shortcuts }) => (
          <section key={title}>
            <h3 className="muted small">{title}</h3>
            <dl>
              {shortcuts.map(([keys, action]) => (
                <div key={keys} className="row">
                  <dt className="spacer">{action}</dt>
                  <dd className="row">
                    {keys.split(" ").map((key) => (
                      <Kbd key={key}>{key}</Kbd>
                    ))}
                  </dd>
                </div>
              ))}
            </dl>
          </section>
        ))}
      </div>
    </Dialog>
  );
}
