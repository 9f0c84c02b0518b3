"""Renders measurements as Markdown tables, and replaces the marked regions of the page."""

import re
import textwrap
from dataclasses import dataclass

from report import Line, Report, TableName, Timing

LINE_WIDTH = 120

# The headings for the input and for Dragnet's two times.
HEADINGS = {
    TableName.HUNTS: ("files", "first hunt", "update"),
    TableName.CORPUS_SCANS: ("files", "first rules", "added rules"),
    TableName.BUCKET_HUNTS: ("files", "first hunt", "update"),
    TableName.WHOLE_COMMANDS: ("input", "first run", "cached"),
    TableName.YARA_X: ("input", "first run", "cached"),
    TableName.ARCHIVES: ("input", "first run", "cached"),
}


class PageError(Exception):
    """The page lacks the markers of a table."""


@dataclass(frozen=True)
class Column:
    heading: str
    cells: list[str]


def rewrite(page: str, report: Report, caption: str) -> tuple[str, list[TableName]]:
    """Returns the page with the report's tables, and the names of those tables.

    A table keeps its figures and its caption unless the report compares at least one of its inputs with a peer.
    """
    written = []
    for name in TableName:
        lines = report.tables.get(name, {})
        if any(timing and timing.peer for line in lines.values() for timing in (line.first, line.second)):
            page = replace_region(page, name, render(name, lines, caption))
            written.append(name)
    return page, written


def replace_region(page: str, name: TableName, text: str) -> str:
    """Replaces the text between the markers of the table `name`."""
    begin = f"<!-- table:{name} -->"
    end = f"<!-- /table:{name} -->"
    if page.count(begin) != 1 or page.count(end) != 1 or page.index(end) < page.index(begin):
        raise PageError(f"the page must have one {begin}, followed by one {end}")
    return f"{page[: page.index(begin)]}{begin}\n\n{text}\n\n{page[page.index(end) :]}"


def render(name: TableName, lines: dict[str, Line], caption: str) -> str:
    """Returns a table, followed by its caption."""
    input_heading, first_heading, second_heading = HEADINGS[name]
    columns = [
        Column(input_heading, [label.replace(" on YARA-X", "") for label in lines]),
        *step_columns(first_heading, [line.first for line in lines.values()]),
        *step_columns(second_heading, [line.second for line in lines.values()]),
    ]
    rows = [markdown_row([column.heading for column in columns]), "|---" * len(columns) + "|"]
    rows += [markdown_row([column.cells[index] for column in columns]) for index in range(len(lines))]

    differing = [label for label, line in lines.items() if line.findings_differ]
    if differing:
        caption += f" **The programs' findings differed** for: {'; '.join(differing)}."
    return "\n".join([*rows, "", textwrap.fill(caption, LINE_WIDTH, break_on_hyphens=False)])


def step_columns(heading: str, timings: list[Timing | None]) -> list[Column]:
    """Returns the columns of one step: Dragnet, the peer, their ratio, and the earlier build if it was measured."""
    names = {program(timing.peer.name) for timing in timings if timing and timing.peer}
    only_peer = names.pop() if len(names) == 1 else None

    ours = Column(heading, [])
    peer = Column(only_peer or "peer", [])
    ratio = Column("ratio", [])
    earlier = Column("earlier build", [])
    for timing in timings:
        ours.cells.append(seconds(timing.seconds if timing else None))
        earlier.cells.append(seconds(timing.earlier_seconds if timing else None))
        if timing and timing.peer:
            prefix = "" if only_peer else f"{program(timing.peer.name)} "
            peer.cells.append(prefix + seconds(timing.peer.seconds))
            ratio.cells.append(speedup(timing.peer.seconds / timing.seconds))
        else:
            peer.cells.append("")
            ratio.cells.append("")
    return [ours, peer, ratio, earlier] if any(earlier.cells) else [ours, peer, ratio]


def program(peer: str) -> str:
    """Returns a peer's short name. The page says which peers use precompiled rules or are followed by `yara`."""
    return re.sub(r" \(precompiled\)$| and yara$", "", peer)


def seconds(value: float | None) -> str:
    """Formats a time with up to 3 significant digits, and at most to the millisecond."""
    if value is None:
        return ""
    return f"{value:.3f}" if value < 0.2 else number(value)


def speedup(ratio: float) -> str:
    """Formats a ratio, in bold if the peer wins."""
    return f"**{number(ratio)}**" if ratio < 1 else number(ratio)


def number(value: float) -> str:
    if value >= 100:
        return f"{value:.0f}"
    return f"{value:.1f}" if value >= 10 else f"{value:.2f}"


def markdown_row(cells: list[str]) -> str:
    return "|" + "".join(f" {cell} |" if cell else " |" for cell in cells)
