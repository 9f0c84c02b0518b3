// A tokenizer for YARA and YARA-X. It only highlights; errors come from the server's compiler.

import { StreamLanguage, type StringStream } from "@codemirror/language";

export const KEYWORDS = (
  "all and any ascii at base64 base64wide condition contains defined endswith entrypoint filesize for fullword " +
  "global icontains iendswith iequals import in include istartswith matches meta nocase none not of or private " +
  "rule startswith strings them wide with xor"
).split(" ");

const NUMBER_READER = /^(u?int(8|16|32)|float(32|64))(be)?$/;

interface State {
  inComment: boolean;
  inHex: boolean;
  inMultilineString: boolean;
  /** The last token other than a comment. It tells a hex string from a rule's body, and a rule's name from others. */
  previous: string;
}

function token(stream: StringStream, state: State): string | null {
  if (state.inMultilineString) return multilineString(stream, state);
  if (state.inComment || stream.match("/*")) {
    state.inComment = !stream.skipTo("*/");
    if (state.inComment) stream.skipToEnd();
    else stream.match("*/");
    return "comment";
  }
  if (stream.eatSpace()) return null;
  if (stream.match("//")) {
    stream.skipToEnd();
    return "comment";
  }
  const style = state.inHex ? hexToken(stream, state) : codeToken(stream, state);
  state.previous = stream.current();
  return style;
}

function hexToken(stream: StringStream, state: State): string | null {
  if (stream.match(/^[0-9a-f?]+/i)) return "number";
  state.inHex = stream.next() !== "}";
  return null;
}

/** Reads one line of a string in triple quotes. It cannot contain an unescaped quote, so any quote ends it. */
function multilineString(stream: StringStream, state: State): string {
  state.inMultilineString = !skipLiteral(stream, '"');
  stream.match('""');
  return "string";
}

function codeToken(stream: StringStream, state: State): string | null {
  if (stream.match('"""')) return multilineString(stream, state);
  if (stream.eat('"')) {
    skipLiteral(stream, '"');
    return "string";
  }
  // YARA divides with a backslash, so a slash always starts a regular expression.
  if (stream.eat("/")) {
    skipLiteral(stream, "/");
    stream.eatWhile(/[is]/);
    return "string";
  }
  if (stream.match(/^(?:[$#@]|!(?!=))\w*\*?/)) return "variableName";
  if (stream.match(/^(?:0x[0-9a-fA-F_]+|0o[0-7_]+|\d[\d_]*(?:\.[\d_]+|[KM]B)?)/)) return "number";
  if (stream.eatWhile(/\w/)) return wordStyle(stream.current(), state.previous);
  state.inHex = stream.next() === "{" && state.previous === "=";
  return null;
}

/** Moves past the closing delimiter, or to the end of the line if there is none. Returns true if it found one. */
function skipLiteral(stream: StringStream, delimiter: string): boolean {
  for (let next = stream.next(); next; next = stream.next()) {
    if (next === delimiter) return true;
    if (next === "\\") stream.next();
  }
  return false;
}

function wordStyle(word: string, previous: string): string | null {
  if (previous === "rule") return "className";
  if (word === "true" || word === "false") return "number";
  return KEYWORDS.includes(word) || NUMBER_READER.test(word) ? "keyword" : null;
}

export const yara = StreamLanguage.define<State>({
  name: "yara",
  startState: () => ({ inComment: false, inHex: false, inMultilineString: false, previous: "" }),
  token,
  languageData: {
    commentTokens: { line: "//", block: { open: "/*", close: "*/" } },
    closeBrackets: { brackets: ["(", "[", "{", '"'] },
  },
});
