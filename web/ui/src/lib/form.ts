// Holds the values of a form, and binds them to its inputs.

import { type ChangeEvent, useState } from "react";

type KeysOf<T, Value> = { [Key in keyof T]: T[Key] extends Value ? Key : never }[keyof T];
type TextInput = HTMLInputElement | HTMLTextAreaElement | HTMLSelectElement;

export interface Form<T> {
  values: T;
  set: (changes: Partial<T>) => void;
  /** Returns the properties of an input, a textarea or a select. */
  text: (key: KeysOf<T, string>) => { value: string; onChange: (event: ChangeEvent<TextInput>) => void };
  /** Returns the properties of a `Checkbox`. */
  flag: (key: KeysOf<T, boolean>) => { checked: boolean; onChange: (checked: boolean) => void };
}

export function useForm<T extends object>(initial: () => T): Form<T> {
  const [values, setValues] = useState(initial);
  const set = (changes: object) => setValues((values) => ({ ...values, ...changes }));
  return {
    values,
    set,
    text: (key) => ({ value: values[key] as string, onChange: ({ target }) => set({ [key]: target.value }) }),
    flag: (key) => ({ checked: values[key] as boolean, onChange: (checked) => set({ [key]: checked }) }),
  };
}

/** The attributes of an input for a secret of another system, which browsers must not fill with a saved password. */
export const SECRET_INPUT = { type: "password", autoComplete: "new-password" };

/** Splits text into its lines that are not blank. */
export function lines(text: string): string[] {
  return text.split("\n").flatMap((line) => line.trim() || []);
}

/** Splits a list whose items are separated by commas or spaces. */
export function words(text: string): string[] {
  return text.split(/[\s,]+/).filter(Boolean);
}

/** Returns the trimmed text, or `undefined` if it is blank. */
export function optional(text: string): string | undefined {
  return text.trim() || undefined;
}

export function optionalNumber(text: string): number | undefined {
  return text === "" ? undefined : Number(text);
}
