"""Writes the input of the site's generator to a directory. Run it in the repository's root.

The pages are copies of docs/, with the generated reference inserted into those of docs/reference.
"""

import re
import shutil
import sys
from collections.abc import Iterator
from pathlib import Path

import reference
import tomllib
from pymdownx.slugs import slugify

TOOLS = Path(__file__).parent
CONFIG = TOOLS / "zensical.toml"
DOCS = Path("docs")
SOURCE_URL = "https://github.com/redlatch/redlatch/blob/main"

REFERENCE_MARKER = "<!-- On the site, the generated reference replaces the rest of this page. -->"
EXCLUDE_FROM_SEARCH = "---\nsearch:\n  exclude: true\n---\n\n"

CODE_BLOCK = re.compile(r"(^```.*?^```$)", re.MULTILINE | re.DOTALL)
RELATIVE_LINK = re.compile(r"(?<=\]\()(?!\w+:)([^)\s#]+)(?:#([^)\s]+))?(?=\))")
HEADING = re.compile(r"^#+ (.*)", re.MULTILINE)


def anchors(page: Path) -> set[str]:
    """Return the anchors that GitHub gives to a page's headings."""
    prose = CODE_BLOCK.sub("", page.read_text(encoding="utf-8"))
    return {slugify(case="lower")(title, "-") for title in HEADING.findall(prose)}


def link_to_source(page: Path, prose: str, problems: list[str]) -> str:
    """Point the links that leave docs/ at the repository. The generator checks those to pages."""

    def replace(link: re.Match[str]) -> str:
        path, anchor = link.groups()
        target = (page.parent / path).resolve()
        if not target.exists() or not target.is_relative_to(Path.cwd()):
            problems.append(f"{page}: {link[0]}: the repository has no such file")
            return link[0]
        if target.is_relative_to(DOCS.resolve()):
            return link[0]
        if anchor and target.suffix == ".md" and anchor not in anchors(target):
            problems.append(f"{page}: {link[0]}: that page has no such heading")
        url = f"{SOURCE_URL}/{target.relative_to(Path.cwd()).as_posix()}"
        return f"{url}#{anchor}" if anchor else url

    return RELATIVE_LINK.sub(replace, prose)


def indent_list_contents(prose: str) -> str:
    """GitHub nests a block in a list item at two or three spaces, but the generator needs four."""
    return re.sub(r"^(?=  )", "  ", prose, flags=re.MULTILINE)


def convert(page: Path, problems: list[str]) -> str:
    """Return a page that was written for GitHub in the form that the generator needs."""
    parts = CODE_BLOCK.split(page.read_text(encoding="utf-8"))
    parts[::2] = [indent_list_contents(link_to_source(page, p, problems)) for p in parts[::2]]
    return "".join(parts)


def navigation_targets(entry: object) -> Iterator[object]:
    """Yield every page and URL in an entry of the navigation."""
    if isinstance(entry, dict):
        entry = list(entry.values())
    if isinstance(entry, list):
        for child in entry:
            yield from navigation_targets(child)
    else:
        yield entry


def check_navigation(pages: list[Path], problems: list[str]) -> None:
    navigation = tomllib.loads(CONFIG.read_text(encoding="utf-8"))["project"]["nav"]
    listed = {DOCS / t for t in map(str, navigation_targets(navigation)) if "://" not in t}
    for page in sorted(set(pages) - listed):
        problems.append(f"{page} is not in the navigation: add it to {CONFIG}")
    for page in sorted(listed - set(pages)):
        problems.append(f"{page} does not exist: remove it from {CONFIG}")


def main(output: Path) -> None:
    problems: list[str] = []
    pages = sorted(DOCS.rglob("*.md"))
    check_navigation(pages, problems)
    texts = {page: convert(page, problems) for page in pages}
    for name, generated in ("python", reference.python(problems)), ("command", reference.command()):
        page = DOCS / "reference" / f"{name}.md"
        introduction, _ = texts[page].split(REFERENCE_MARKER)
        texts[page] = introduction + generated
    # The index only names topics, so a search should find their pages instead.
    texts[DOCS / "README.md"] = EXCLUDE_FROM_SEARCH + texts[DOCS / "README.md"]
    if problems:
        sys.exit("\n".join(f"docs: {problem}" for problem in problems))

    shutil.copytree(DOCS, output / DOCS)
    shutil.copy(CONFIG, output)
    shutil.copy(TOOLS / "site.css", output / DOCS)
    for page, text in texts.items():
        (output / page).write_text(text, encoding="utf-8")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
