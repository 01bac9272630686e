"""Formats one docstring as Markdown that both GitHub and the site render.

A public docstring has one sentence, a fenced example, these sections, and then its special cases:

    Args:
        name (str): Text. Required.
        wait (float | timedelta): Text, in seconds. Default: no limit.
        **options: As for `lock`: `ttl` and `note`.

    Returns:
        Text.

    Raises:
        LockHeld: Text.

A class can also have Attributes. A public name in backquotes becomes a link to its entry, and a
path such as docs/fencing.md becomes a link to that page.

python/tests/test_reference.py runs each example, and expects the line of each "# prints:" comment.
A default that is not in the signature needs a probe in test_reference_defaults.py.
"""

import re
import textwrap
from pathlib import Path

from griffe import ParameterKind
from python_api import Definition, Entry

LISTS = {"Args:": "Arguments", "Attributes:": "Attributes", "Raises:": "Raises"}
OPTION_OWNERS = "lock", "fill", "once", "Client"  # a link leads to the first that has the option
SIGNATURE_WIDTH = 80

BLOCK = re.compile(r"```.*?```|\S.*?(?=\n\n|\Z)", re.DOTALL)
ITEM = re.compile(r"(?P<name>\S+)(?: \((?P<type>.*?)\))?: (?P<text>.*)")
DEFAULT = re.compile(r" (Required|Default: .*)\.$")
SHARED_OPTIONS = re.compile(r"As\s+for\s+`(\w+)`:([^.]*)")
QUOTED = re.compile(r"`([^`]+)`")
GUIDE = re.compile(r"\bdocs/([\w/-]+\.md)")


class Formatter:
    """Formats an entry, with links to the other entries."""

    def __init__(self, entry: Entry, entries: dict[str, Entry], problems: list[str]) -> None:
        self.entry = entry
        self.entries = entries
        self.problems = problems

    def blocks(self) -> list[str]:
        """Return the signature, if any, and the paragraphs of the docstring."""
        blocks = [self.block(text) for text in BLOCK.findall(self.entry.docstring)]
        if declared := declaration(self.entry):
            blocks.insert(0, f"```py\n{declared}\n```")
        return blocks

    def block(self, text: str) -> str:
        if text.startswith("```"):
            return text
        header, _, body = text.partition("\n")
        if header in LISTS:
            items = re.split(r"\n(?=\S)", textwrap.dedent(body))
            return f"**{LISTS[header]}**\n\n" + "\n".join(map(self.item, items))
        if header == "Returns:":
            return f"**Returns**\n\n{self.link(textwrap.dedent(body))}"
        return self.link(text)

    def item(self, source: str) -> str:
        line = " ".join(source.split())
        item = ITEM.fullmatch(line)
        if not item:  # shared options that the signature names itself
            return f"- {self.link(line)}"
        name, text = item["name"], item["text"]
        if not item["type"]:
            return self.link(f"- `{name}`: {text}")
        details = f"`{item['type']}`"
        if default := DEFAULT.search(text):
            text = text[: default.start()]
            details += f", {default[1][0].lower()}{default[1][1:]}"
        anchor = f'<a id="{self.entry.anchor}-{name}"></a>'
        return f"- <b>`{name}`</b> ({self.link(details)}){anchor}<br>{self.link(text)}"

    def link(self, text: str) -> str:
        return GUIDE.sub(self.link_guide, QUOTED.sub(self.link_name, text))

    def link_guide(self, path: re.Match[str]) -> str:
        page = Path(path[0])
        if not page.exists():
            self.problems.append(f"{self.entry.name}: {page} does not exist")
            return path[0]
        title = page.read_text(encoding="utf-8").splitlines()[0].removeprefix("# ")
        return f"[{title}](../{path[1]})"

    def link_name(self, quoted: re.Match[str]) -> str:
        name = quoted[1]
        anchor = self.option_anchor(name) or self.entry_anchor(name)
        owner, _, member = name.rpartition(".")
        if anchor is None and owner in self.entries and member.isidentifier():
            self.problems.append(f"{self.entry.name}: {name} does not exist")
        return quoted[0] if anchor in (None, self.entry.anchor) else f"[{quoted[0]}](#{anchor})"

    def option_anchor(self, name: str) -> str | None:
        """Return the anchor of an option that this entry describes, or shares with another."""
        if describes(self.entry, name):
            return f"{self.entry.anchor}-{name}"
        for owner, options in SHARED_OPTIONS.findall(self.entry.docstring):
            if name in QUOTED.findall(options):
                return f"{self.entries[owner].anchor}-{name}"
        return None

    def entry_anchor(self, name: str) -> str | None:
        """Look a name up from the innermost scope, and then among the shared options."""
        scope = self.entry.name
        while scope:
            if found := self.entries.get(f"{scope}.{name}"):
                return found.anchor
            scope, _, _ = scope.rpartition(".")
        is_qualified = "." in name
        if self.entry.name.startswith("redis_py") and not is_qualified:
            return None  # there, names such as lock and acquire are redis-py's
        if found := self.entries.get(name.removeprefix("redlatch.")):
            return found.anchor
        owners = (owner for owner in OPTION_OWNERS if describes(self.entries[owner], name))
        return next((f"{self.entries[owner].anchor}-{name}" for owner in owners), None)


def describes(entry: Entry, option: str) -> bool:
    return f"\n    {option} (" in entry.docstring


def declaration(entry: Entry) -> str | None:
    """Return an entry's signature or type, if it has one that concerns its users."""
    definition = entry.definition
    if entry.name.endswith("_async"):
        return None  # its docstring links to the blocking form, which has the same arguments
    if definition.is_function:
        keyword = "async def" if "async" in definition.labels else "def"
        return signature(f"{keyword} {definition.name}", definition)
    if definition.is_attribute and definition.annotation:
        return f"{definition.name}: {definition.annotation}"
    if definition.is_class and "Args:" in entry.docstring:  # other constructors are private
        return signature(f"class {definition.name}", definition["__init__"])
    return None


def signature(prefix: str, function: Definition) -> str:
    """Omit the annotations, which use private aliases. The docstring states the types."""
    stars = {ParameterKind.var_positional: "*", ParameterKind.var_keyword: "**"}
    parts = []
    for parameter in function.parameters:
        if parameter.kind is ParameterKind.keyword_only and "*" not in parts:
            parts.append("*")
        if parameter.kind in stars:
            parts.append(stars[parameter.kind] + parameter.name)
        elif parameter.default is not None:
            default = str(parameter.default).replace("OMITTED", "...")
            parts.append(f"{parameter.name}={default}")
        elif parameter.name != "self":
            parts.append(parameter.name)
    line = f"{prefix}({', '.join(parts)})"
    return textwrap.fill(line, SIGNATURE_WIDTH, subsequent_indent=" " * len(f"{prefix}("))
