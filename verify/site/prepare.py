"""Writes the input of the site's generator to a directory. Run it in the repository's root.

The pages are copies of docs/ and the changelog. It inserts the version and the generated reference.
"""

import os
import re
import shutil
import sys
import tomllib
from collections.abc import Iterator
from pathlib import Path

import reference
from pymdownx.slugs import slugify

TOOLS = Path(__file__).parent
CONFIG = TOOLS / "zensical.toml"
DOCS = Path("docs")
INDEX = DOCS / "README.md"
CHANGELOG = Path("CHANGELOG.md")
VERSION = Path("cmd/redlatch/internal/buildinfo/version.txt")
SOURCE_URL = "https://github.com/redlatch/redlatch/blob/main"

REFERENCE_MARKER = "<!-- On the site, the generated reference replaces the rest of this page. -->"
VERSION_MARKER = "<!-- On the site, the version replaces this comment. -->"
EXCLUDE_FROM_SEARCH = "---\nsearch:\n  exclude: true\n---\n\n"

CODE_BLOCK = re.compile(r"(^```.*?^```$)", re.MULTILINE | re.DOTALL)
RELATIVE_LINK = re.compile(r"(?<=\]\()(?!\w+:)([^)\s#]+)(?:#([^)\s]+))?(?=\))")
HEADING = re.compile(r"^#+ (.*)", re.MULTILINE)


def anchors(page: Path) -> set[str]:
    """Return the anchors that GitHub gives to a page's headings."""
    prose = CODE_BLOCK.sub("", page.read_text(encoding="utf-8"))
    return {slugify(case="lower")(title, "-") for title in HEADING.findall(prose)}


def site_path(file: Path) -> Path:
    """Return the path that a file of the repository has in the generator's input."""
    return DOCS / "changelog.md" if file == CHANGELOG else file


def convert_links(page: Path, prose: str, problems: list[str]) -> str:
    """Point each link at the site's copy of its file, or else at the repository.

    The generator checks the anchors of the links that stay on the site.
    """

    def replace(link: re.Match[str]) -> str:
        path, anchor = link.groups()
        resolved = (page.parent / path).resolve()
        if not resolved.exists() or not resolved.is_relative_to(Path.cwd()):
            problems.append(f"{page}: {link[0]}: the repository has no such file")
            return link[0]
        target = site_path(resolved.relative_to(Path.cwd()))
        fragment = f"#{anchor}" if anchor else ""
        if target.is_relative_to(DOCS):
            return os.path.relpath(target, site_path(page).parent) + fragment
        if anchor and target.suffix == ".md" and anchor not in anchors(target):
            problems.append(f"{page}: {link[0]}: that page has no such heading")
        return f"{SOURCE_URL}/{target.as_posix()}{fragment}"

    return RELATIVE_LINK.sub(replace, prose)


def indent_list_contents(prose: str) -> str:
    """GitHub nests a block in a list item at two or three spaces, but the generator needs four."""
    return re.sub(r"^(?=  )", "  ", prose, flags=re.MULTILINE)


def convert(page: Path, problems: list[str]) -> str:
    """Return a page that was written for GitHub in the form that the generator needs."""
    parts = CODE_BLOCK.split(page.read_text(encoding="utf-8"))
    parts[::2] = [indent_list_contents(convert_links(page, p, problems)) for p in parts[::2]]
    return "".join(parts)


def insert_version(text: str) -> str:
    version = VERSION.read_text(encoding="utf-8").strip()
    before, after = text.split(VERSION_MARKER)
    return f"{before}This is the manual of [version {version}](changelog.md).{after}"


def exclude_sections_from_search(text: str) -> str:
    """Leave only a page's title and introduction in the search index."""
    return re.sub(r"^##+ .*", r"\g<0> { data-search-exclude }", text, flags=re.MULTILINE)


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
    sources = [*sorted(DOCS.rglob("*.md")), CHANGELOG]
    texts = {site_path(source): convert(source, problems) for source in sources}
    check_navigation(list(texts), problems)
    for name, generated in ("python", reference.python(problems)), ("command", reference.command()):
        page = DOCS / "reference" / f"{name}.md"
        introduction, _ = texts[page].split(REFERENCE_MARKER)
        texts[page] = introduction + generated
    # The index only names topics, so a search should find their pages instead.
    texts[INDEX] = EXCLUDE_FROM_SEARCH + insert_version(texts[INDEX])
    # These pages use a guide's words for other purposes, and would outrank that guide.
    for page in site_path(CHANGELOG), *DOCS.glob("extending/agent-*.md"):
        texts[page] = exclude_sections_from_search(texts[page])
    if problems:
        sys.exit("\n".join(f"docs: {problem}" for problem in problems))

    shutil.copytree(DOCS, output / DOCS)
    shutil.copy(CONFIG, output)
    shutil.copy(TOOLS / "site.css", output / DOCS)
    for page, text in texts.items():
        (output / page).write_text(text, encoding="utf-8")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
