"""Parses the JSON report of `bench scan` into the measurements of each table.

A row of the report is identified only by its label, so the patterns here must follow the labels in `bench/src/scan`.
"""

import json
import re
from dataclasses import dataclass, field
from enum import StrEnum
from pathlib import Path

EARLIER = "the earlier build"

CORPUS = r"(?P<input>[^,:]+ \(\d+ MB\))"
PEER = rf"(?:yara|yr|boreal)(?: \(precompiled\))?|(?:bsdtar|qpdf|7z) and yara|{EARLIER}"
FINDINGS = rf"(?P<findings>findings) against (?:{PEER}|{EARLIER} \((?:empty|warm) cache\))"
CACHE = r"\((?P<step>empty|warm) cache\)"

HUNT_LABEL = re.compile(
    rf"{CORPUS}, (?P<variant>plain|default settings|bucket at \d+ ms|dragnet yara), (?P<step>first hunt|update)"
    rf"(?:: against (?P<peer>{PEER})|: {FINDINGS})?"
)
COMMAND_LABEL = re.compile(
    rf"(?P<part>whole command|archives), (?P<input>[^:]+): "
    rf"(?:dragnet (?:yara|scan) {CACHE} (?:against (?P<peer>{PEER})|without a peer)|{FINDINGS})"
)
# Known rows that no table shows.
IGNORED_LABEL = re.compile(
    rf"whole command, [^:]+: dragnet scan {CACHE} against dragnet yara"
    r"|no archives, [^:]+: (?:slowdown against --no-archives|margin of error)"
    r"|archives: scanner memory for .+"
)


class ReportError(Exception):
    """The report cannot be turned into tables."""


class TableName(StrEnum):
    """The name of a table in the page's marker comments."""

    HUNTS = "hunts"
    CORPUS_SCANS = "corpus-scans"
    BUCKET_HUNTS = "bucket-hunts"
    WHOLE_COMMANDS = "whole-commands"
    YARA_X = "yara-x"
    ARCHIVES = "archives"


@dataclass(frozen=True)
class Row:
    """One row of the report. `ours` is `None` if the measurement was skipped, and `what` then has the reason."""

    what: str
    unit: str
    ours: float | None
    peer: float | None
    met: bool | None


@dataclass(frozen=True)
class Peer:
    """The fastest other program."""

    name: str
    seconds: float


@dataclass
class Timing:
    """Dragnet's time for one step, and the times that it is compared with."""

    seconds: float
    peer: Peer | None = None
    earlier_seconds: float | None = None


@dataclass
class Line:
    """The measurements of one input."""

    first: Timing | None = None
    """The first hunt, or the run with an empty cache."""
    second: Timing | None = None
    """The update, or the run with a warm cache."""
    findings_differ: bool = False


@dataclass
class Report:
    """The lines of each table by input, in the order of the run, and the reasons for skipped measurements."""

    tables: dict[TableName, dict[str, Line]] = field(default_factory=dict)
    skipped: list[str] = field(default_factory=list)


def load(path: Path) -> Report:
    """Reads and parses the report at `path`."""
    try:
        objects = json.loads(path.read_text(encoding="utf-8"))
        rows = [Row(row["what"], row["unit"], row["ours"], row["peer"], row["met"]) for row in objects]
    except (ValueError, KeyError, TypeError) as error:
        raise ReportError(f"{path} is not a report of `bench scan`: {error!r}") from error
    return parse(rows)


def parse(rows: list[Row]) -> Report:
    """Groups `rows` by table and input. Raises `ReportError` for an unknown label or unit."""
    report = Report()
    for row in rows:
        if row.ours is None:
            report.skipped.append(row.what)
            continue
        if IGNORED_LABEL.fullmatch(row.what):
            continue
        label = HUNT_LABEL.fullmatch(row.what) or COMMAND_LABEL.fullmatch(row.what)
        if label is None:
            raise ReportError(f"unknown label {row.what!r}; add it to bench/tables/report.py")
        table = table_of(label)
        if table is None or row.unit == "CPU s":
            continue
        line = report.tables.setdefault(table, {}).setdefault(label["input"], Line())
        if label["findings"]:
            line.findings_differ |= not row.met
        elif row.unit == "s":
            add_timing(line, label, row.ours, row.peer)
        else:
            raise ReportError(f"unknown unit {row.unit!r} for {row.what!r}; add it to bench/tables/report.py")
    return report


def table_of(label: re.Match[str]) -> TableName | None:
    """Returns the table that shows the row with this label, if any."""
    if label.re is COMMAND_LABEL:
        if label["part"] == "archives":
            return TableName.ARCHIVES
        return TableName.YARA_X if " on YARA-X" in label["input"] else TableName.WHOLE_COMMANDS
    match label["variant"]:
        case "plain":
            return None
        case "default settings":
            return TableName.HUNTS
        case "dragnet yara":
            return TableName.CORPUS_SCANS
        case _:
            return TableName.BUCKET_HUNTS


def add_timing(line: Line, label: re.Match[str], ours: float, theirs: float | None) -> None:
    """Adds one comparison to `line`. A step has one row for the peer and one for the earlier build."""
    if label["step"] in {"first hunt", "empty"}:
        timing = line.first = line.first or Timing(ours)
    else:
        timing = line.second = line.second or Timing(ours)
    if label["peer"] == EARLIER:
        timing.earlier_seconds = theirs
    elif theirs is not None:
        timing.peer = Peer(label["peer"], theirs)
