"""MkDocs hooks that derive the navigation from docs/README.md, and add the files that pages link to outside of docs/.

Those files are published below `repository/`, so the site needs no other host.
"""

import os
import re
from pathlib import Path

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files, InclusionLevel
from mkdocs.structure.pages import Page

from dialect import anchors, convert, map_links

REPOSITORY = Path(__file__).resolve().parents[2]
DOCS = REPOSITORY / "docs"
LINK = re.compile(r"\[([^\]]+)\]\(([^)#]+)\)")

# The file in the repository from which each page was made.
sources: dict[str, Path] = {}


def site_path(path: Path) -> str:
    """Returns the path at which MkDocs finds a file of the repository."""
    if path.is_relative_to(DOCS):
        return str(path.relative_to(DOCS))
    suffix = "" if path.suffix == ".md" else ".md"
    return f"repository/{path.relative_to(REPOSITORY)}{suffix}"


def resolve(page: Path, target: str) -> Path | None:
    """Returns the file that a relative link names. A directory stands for its README.md, if it has one."""
    name = target.partition("#")[0]
    if not name or ":" in name:
        return None
    path = (page.parent / name).resolve()
    if (path / "README.md").is_file():
        return path / "README.md"
    return path if path.exists() and path.is_relative_to(REPOSITORY) else None


def navigation(index: str) -> list:
    """Returns a section for each `##` heading, with the links of its list items and a group for each table row."""
    sections: list = [{"Overview": "README.md"}]
    for text in re.split(r"(?m)^## ", index)[1:]:
        title, _, body = text.partition("\n")
        entries = []
        for line in body.splitlines():
            links = [entry for name, target in LINK.findall(line) for entry in entries_for(name, target)]
            if line.startswith("- "):
                entries += links
            elif line.startswith("|") and links:
                entries.append({line.split("|")[1].strip(): links})
        sections.append({title: entries})
    return sections


def entries_for(name: str, target: str) -> list:
    """Returns the entry for a page. The README.md of a folder in docs/ brings the neighbours that it links to."""
    path = (DOCS / target).resolve()
    entries: list = [{name[0].upper() + name[1:]: site_path(path)}]
    if path.name == "README.md" and path.is_relative_to(DOCS):
        neighbours = {link for _, link in LINK.findall(path.read_text()) if "/" not in link}
        entries += [site_path(path.parent / link) for link in sorted(neighbours)]
    return entries


def as_page(path: Path) -> str:
    """Returns a Markdown file as it is, and a page that shows any other file or directory."""
    if path.suffix == ".md":
        return path.read_text()
    head = f"---\nsearch: {{exclude: true}}\n---\n# `{path.relative_to(REPOSITORY)}`\n\n"
    if path.is_dir():
        return head + "".join(f"- [`{file.name}`]({path.name}/{file.name})\n" for file in sorted(path.iterdir()))
    return f"{head}``````{path.suffix.removeprefix('.')}\n{path.read_text().rstrip()}\n``````\n"


def on_config(config: MkDocsConfig) -> None:
    config.nav = navigation((DOCS / "README.md").read_text())


def on_files(files: Files, config: MkDocsConfig) -> None:
    sources.clear()
    sources.update({file.src_uri: DOCS / file.src_uri for file in files.documentation_pages()})
    unread = list(sources.values())

    def add(target: str) -> str:
        path = resolve(page, target)
        if path and not path.is_relative_to(DOCS) and site_path(path) not in sources:
            uri = site_path(path)
            sources[uri] = path
            unread.append(path)
            files.append(File.generated(config, uri, content=as_page(path), inclusion=InclusionLevel.NOT_IN_NAV))
        return target

    while unread:
        page = unread.pop()
        map_links(as_page(page), add)


def on_page_markdown(markdown: str, page: Page, config: MkDocsConfig, **_: object) -> str:
    config.mdx_configs["toc"]["slugify"] = anchors()
    uri = page.file.src_uri

    def retarget(target: str) -> str:
        path = resolve(sources[uri], target)
        # MkDocs reports the links that lead nowhere.
        if path is None:
            return target
        _, mark, anchor = target.partition("#")
        return os.path.relpath(site_path(path), Path(uri).parent) + mark + anchor

    return convert(map_links(markdown, retarget))
