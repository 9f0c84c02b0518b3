// Links to the page of a corpus.

import "./corpora.css";

import { Link, Text } from "../ui";
import { corpusPage } from "./queries";

export function CorpusLink({ name }: { name: string }) {
  return (
    <Link className="corpus-link" to={corpusPage(name)}>
      <Text value={name} />
    </Link>
  );
}

/** Links to several corpora, separated by commas. */
export function CorpusLinks({ names }: { names: string[] }) {
  return names.map((name, index) => (
    <span key={name}>
      {index > 0 && ", "}
      <CorpusLink name={name} />
    </span>
  ));
}
