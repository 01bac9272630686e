"""Generates the Markdown of the reference, from Python's docstrings and the command's help."""

import json
from pathlib import Path
from typing import Any

import griffe

PYTHON_SOURCE = "python/src"
HELP_PAGES = Path("cmd/redlatch/e2e/testdata/help")  # TestHelp keeps them equal to the real help

Definition = Any  # a griffe.Object of any kind, or a griffe.Alias that forwards to one


def command() -> str:
    """Return a section for the command's own help, for each subcommand and for each topic."""

    def order(page: Path) -> tuple[bool, bool, str]:
        return page.stem != "redlatch", page.stem.startswith("topic-"), page.stem

    sections = []
    for page in sorted(HELP_PAGES.glob("*.txt"), key=order):
        text = page.read_text(encoding="utf-8")
        if page.stem.startswith("topic-"):
            title = "redlatch help " + page.stem.removeprefix("topic-")
        else:
            title, _, _ = text.partition(" - ")
        sections.append(f"\n## {title}\n\n```text\n{text}```\n")
    return "".join(sections)


def python(problems: list[str]) -> str:
    """Return a section for each name that a public module exports, and report undocumented ones."""
    package = griffe.load("redlatch", search_paths=[PYTHON_SOURCE], allow_inspection=False)
    groups: dict[str, list[str]] = {
        "Functions": [],
        "Classes": [],
        "Exceptions and warnings": [],
        "Constants": [],
    }
    for name in exports(package, problems):
        definition = resolve(package, name)
        groups[group_of(definition)].append(entry(name, definition, problems))
    sections = [f"\n## {title}\n{''.join(entries)}" for title, entries in groups.items()]

    for module in package.modules.values():
        if module.is_alias or module.name.startswith("_"):
            continue
        if not module.docstring:
            problems.append(f"{module.path} has no docstring")
        sections.append(f"\n## {module.path}\n")
        sections.append(directive(module, members=False, show_root_heading=False))
        sections += [entry(name, module[name], problems) for name in exports(module, problems)]
    return "".join(sections)


def exports(module: Definition, problems: list[str]) -> list[str]:
    if not module.exports:
        problems.append(f"{module.path} has no __all__")
    return sorted(map(str, module.exports or []))


def resolve(package: Definition, name: str) -> Definition:
    """Return a name's definition. Most functions are bound methods of the default Client."""
    definition = package[name]
    is_bound_method = definition.is_attribute and str(definition.value).endswith(f".{name}")
    return package["Client"].members.get(name, definition) if is_bound_method else definition


def group_of(definition: Definition) -> str:
    if definition.is_function:
        return "Functions"
    if not definition.is_class:
        return "Constants"
    is_exception = not base_names(definition).isdisjoint({"Exception", "UserWarning"})
    return "Exceptions and warnings" if is_exception else "Classes"


def base_names(cls: Definition) -> set[str]:
    """Return the names of a class's bases, including the bases of its ancestors in the package."""
    return {str(base) for ancestor in (cls, *cls.mro()) for base in ancestor.bases}


def entry(name: str, definition: Definition, problems: list[str]) -> str:
    if not definition.docstring:
        problems.append(f"{definition.path} has no docstring")
    members = members_to_show(definition, problems) if definition.is_class else []
    return directive(
        definition,
        heading=name,
        toc_label=name,
        members=members or False,
        inherited_members=members or False,
        merge_init_into_class="Args:" in docstring(definition),  # other constructors are private
    )


def docstring(definition: Definition) -> str:
    return definition.docstring.value if definition.docstring else ""


def members_to_show(cls: Definition, problems: list[str]) -> list[str]:
    """Return the public members that belong under a class, and report undocumented ones."""
    extends_redis_py = any(base.startswith("redis.") for base in base_names(cls))
    shown = []
    for name, member in cls.all_members.items():
        is_listed_as_function = cls.path == "redlatch.Client" and name in cls.parent.exports
        is_documented_by_redis_py = extends_redis_py and not member.docstring
        if name.startswith("_") or is_listed_as_function or is_documented_by_redis_py:
            continue
        is_documented_by_class = member.is_attribute and f"`{name}`" in docstring(cls)
        if not member.docstring and not is_documented_by_class:
            problems.append(f"{cls.path}.{name} has no docstring")
        shown.append(name)
    return shown


def directive(definition: Definition, **options: object) -> str:
    """Return the block that mkdocstrings replaces with a definition's documentation."""
    return f"\n::: {definition.path}\n    options: {json.dumps(options)}\n"
