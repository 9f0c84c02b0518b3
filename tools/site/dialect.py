"""Rewrites GitHub's Markdown where Python-Markdown would render it differently."""

import re
from collections import Counter
from collections.abc import Callable, Iterator

ITEM = re.compile(r"( *)([-*]|\d+\.) +")
FENCE = re.compile(r" *(`{3,})")
# A code span, which is left alone, or the target of a link or an image.
CODE_OR_TARGET = re.compile(r"(`+).+?\1|(?<=\]\()(?P<target>[^)\s]+)(?=\))")


def lines_and_kinds(page: str) -> Iterator[tuple[str, bool]]:
    """Yields each line, and whether it is in a code block or closes one."""
    fence = None
    for line in page.splitlines():
        yield line, fence is not None
        found = FENCE.match(line)
        if found and fence is None:
            fence = found[1]
        elif line.strip() == fence:
            fence = None


def map_links(page: str, replace: Callable[[str], str]) -> str:
    """Replaces the target of each link outside of code."""

    def replace_target(found: re.Match[str]) -> str:
        return replace(found[0]) if found["target"] else found[0]

    return "\n".join(
        line if is_code else CODE_OR_TARGET.sub(replace_target, line) for line, is_code in lines_and_kinds(page)
    )


def anchors() -> Callable[[str, str], str]:
    """Returns a function that gives the headings of one page the anchors that they have on GitHub."""
    seen: Counter[str] = Counter()

    def anchor(heading: str, _separator: str) -> str:
        name = re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-")
        earlier = seen[name]
        seen[name] += 1
        return f"{name}-{earlier}" if earlier else name

    return anchor


def convert(page: str) -> str:
    """Drops the tests' comments, unescapes `|` in the code spans of tables, and indents lists by 4 spaces."""
    page = re.sub(r"(?ms)^ *<!-- test:.*?-->\n", "", page)
    lines = [""]
    # The column at which the text of each open list item starts.
    columns: list[int] = []
    # Whether the current item has an empty line. Python-Markdown then needs another before the next item.
    is_loose = False
    for line, is_code in lines_and_kinds(page):
        if not line.strip():
            lines.append("")
            is_loose = True
            continue
        indent = len(line) - len(line.lstrip())
        item = None if is_code else ITEM.match(line)
        # Within a paragraph, only `1.` starts a numbered list.
        if item and lines[-1] and not columns and item[2] not in {"-", "*", "1."}:
            item = None
        if item and lines[-1] and (is_loose or not columns):
            lines.append("")
        while columns and indent < columns[-1] and (item or not lines[-1]):
            columns.pop()
        if columns:
            line = "    " * len(columns) + line[min(indent, columns[-1]) :]
        if item:
            columns.append(item.end())
            is_loose = False
        if not is_code and line.lstrip().startswith("|"):
            line = re.sub(r"`[^`]+`", lambda code: code[0].replace(r"\|", "|"), line)
        lines.append(line)
    return "\n".join(lines[1:])
