"""Builds the site from pages that are also read in the repository."""

import os
import re
from pathlib import Path
from typing import Any

DOCS = Path(__file__).resolve().parents[2] / "docs"
LINK = re.compile(r"\[([^\]]+)\]\(([^)#]+)(#[^)]*)?\)")
TABLE_CELL = re.compile(r"<td>.*?</td>")
# These pages have no entry in the navigation, and none in the search index.
FOR_CONTRIBUTORS = ("internals/", "ARCHITECTURE.md", "SPECIFICATION.md", "STYLE.md")
# The files of the repository on the web, such as https://HOST/OWNER/isthmus/blob/main.
SOURCES = os.environ.get("ISTHMUS_SOURCE_URL")


def on_config(config: Any) -> None:
    """Each section of the index becomes a section of the navigation."""
    config.nav = [{"Contents": "README.md"}]

    for section in (DOCS / "README.md").read_text(encoding="utf-8").split("\n## ")[1:]:
        title, _, text = section.partition("\n")
        links = [(name, path) for name, path, _ in LINK.findall(text) if not path.startswith(("../", *FOR_CONTRIBUTORS))]
        if links:
            config.nav.append({title: [{name[0].upper() + name[1:]: path} for name, path in links]})


def on_page_markdown(markdown: str, page: Any, **_: Any) -> str:
    """A link that leaves docs/ leads to the sources, or becomes text if their address is not known."""
    source = page.file.src_uri
    if source.startswith(FOR_CONTRIBUTORS):
        page.meta["search"] = {"exclude": True}

    def rewrite(link: re.Match[str]) -> str:
        target = ((DOCS / source).parent / link[2]).resolve()
        if "://" in link[2] or target.is_relative_to(DOCS) or not target.exists():
            return link[0]

        path = target.relative_to(DOCS.parent)
        return f"[{link[1]}]({SOURCES}/{path}{link[3] or ''})" if SOURCES else f"{link[1]} (`{path}`)"

    return LINK.sub(rewrite, markdown)


def on_page_content(html: str, **_: Any) -> str:
    """A table cell must escape its pipes. Unlike GitHub, MkDocs keeps the backslash in a code span."""
    return TABLE_CELL.sub(lambda cell: cell[0].replace("\\|", "|"), html)
