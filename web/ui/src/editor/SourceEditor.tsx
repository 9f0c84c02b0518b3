// Edits one of several YARA files. Each file keeps its cursor and undo history.

import { setDiagnostics } from "@codemirror/lint";
import { Annotation, Compartment, EditorState, type Text } from "@codemirror/state";
import { EditorView, type ViewUpdate } from "@codemirror/view";
import { useEffect, useEffectEvent, useLayoutEffect, useRef } from "react";

import type { Schemas } from "../api/client";
import { visible } from "../lib/text";
import { display, editing, revertibleChanges } from "./extensions";
import { offsetAt, toDiagnostic } from "./positions";

export interface SourceEditorProps {
  path: string;
  text: string;
  onChange: (text: string) => void;
  /** The problems in `text`. While this is undefined, the previous marks move with the edits. */
  problems?: Schemas["RuleProblem"][];
  /** A text to compare with. */
  original?: string;
  /** Each new object moves the cursor. */
  cursor?: { line: number; column: number };
  /** Whether moving the cursor also focuses the editor. */
  takesFocus: boolean;
  /** The ID of the element that explains the keys. */
  describedBy: string;
}

const comparison = new Compartment();
const fromProps = Annotation.define<boolean>();

export function SourceEditor(props: SourceEditorProps) {
  const { path, text, onChange, problems, original, cursor, takesFocus, describedBy } = props;
  const parent = useRef<HTMLDivElement>(null);
  const view = useRef<EditorView>(undefined);
  const states = useRef(new Map<string, EditorState>());
  /** The last edit. Comparing it with `text` is much faster than splitting a large file into lines again. */
  const edited = useRef<{ doc: Text; text: string }>(undefined);

  const onUpdate = useEffectEvent(({ docChanged, transactions, state: { doc } }: ViewUpdate) => {
    if (!docChanged || transactions.some((transaction) => transaction.annotation(fromProps))) return;
    // CodeMirror does not remember line endings.
    edited.current = { doc, text: doc.sliceString(0, doc.length, text.includes("\r\n") ? "\r\n" : "\n") };
    onChange(edited.current.text);
  });

  const createState = useEffectEvent(() =>
    EditorState.create({
      doc: text,
      extensions: [
        editing,
        display({ "aria-label": `Source of ${visible(path)}`, "aria-describedby": describedBy }),
        comparison.of([]),
        EditorView.updateListener.of((update) => onUpdate(update)),
      ],
    }),
  );

  useLayoutEffect(() => {
    const saved = states.current;
    const created = new EditorView({ state: saved.get(path) ?? createState(), parent: parent.current ?? undefined });
    created.dispatch({ scrollIntoView: true });
    view.current = created;
    return () => {
      saved.set(path, created.state);
      created.destroy();
    };
  }, [path]);

  useLayoutEffect(() => {
    const state = view.current?.state;
    if (edited.current?.text === text && edited.current.doc === state?.doc) return;
    if (!state || state.doc.eq(state.toText(text))) return;
    view.current?.dispatch({
      changes: { from: 0, to: state.doc.length, insert: text },
      annotations: fromProps.of(true),
    });
  }, [path, text]);

  useEffect(() => {
    const state = view.current?.state;
    if (!state || !problems) return;
    const diagnostics = problems.flatMap((problem) => (problem.path === path ? toDiagnostic(state.doc, problem) : []));
    view.current?.dispatch(setDiagnostics(state, diagnostics));
  }, [path, problems]);

  useEffect(() => {
    // The merge view keeps its first original unless it is removed in between.
    view.current?.dispatch({ effects: comparison.reconfigure([]) });
    if (original !== undefined)
      view.current?.dispatch({ effects: comparison.reconfigure(revertibleChanges(original)) });
  }, [path, original]);

  useEffect(() => {
    if (!view.current || !cursor) return;
    const anchor = offsetAt(view.current.state.doc, cursor.line, cursor.column);
    view.current.dispatch({ selection: { anchor }, effects: EditorView.scrollIntoView(anchor, { y: "center" }) });
    if (takesFocus) view.current.focus();
  }, [cursor, takesFocus]);

  return <div ref={parent} className="editor editor-source" />;
}
