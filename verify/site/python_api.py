"""Lists the public names of the Python package, in the order of the reference."""

from typing import Any, NamedTuple

import griffe

SOURCE = "python/src"

# A function's asynchronous form follows it. Each public submodule is a further topic.
TOPICS = {
    "Locks": "lock acquire Held lock_all acquire_all HeldAll mutex Mutex resume escape",
    "Jobs and leaders": "once Run mark reset elect",
    "Caching": "cached CachedFunction fill forget Cache Serializer",
    "Clients": "configure Client close Event",
    "Inspection": "who Status Holder",
    "Exceptions": ("LockError LockHeld LockLost Unavailable AlreadyDone AttemptsSpent Paused"),
    "Types and constants": "Lock LockAll Once Cached FENCE_SCHEMA MYSQL_FENCE_SCHEMA",
}

Definition = Any  # a griffe.Object of any kind, or a griffe.Alias that forwards to one


class Entry(NamedTuple):
    """A public module, function, class, member or constant."""

    name: str  # relative to the package, as in "Held.check"
    definition: Definition
    is_member: bool = False

    @property
    def docstring(self) -> str:
        return self.definition.docstring.value if self.definition.docstring else ""

    @property
    def title(self) -> str:
        """The heading on GitHub, whose anchors would not distinguish lock from Lock."""
        if self.definition.is_module:
            return f"redlatch.{self.name}"
        return f"class {self.name}" if self.definition.is_class else self.name

    @property
    def anchor(self) -> str:
        """The anchor that GitHub derives from the title."""
        return self.title.lower().replace(".", "").replace(" ", "-")


Topics = dict[str, list[Entry]]


def load(problems: list[str]) -> Topics:
    """Return the entries of each topic, and report undocumented names."""
    package = griffe.load("redlatch", search_paths=[SOURCE], allow_inspection=False)
    unplaced = {
        name: with_members(Entry(name, resolve(package, name)), problems)
        for name in exports(package, problems)
    }
    topics: Topics = {topic: [] for topic in TOPICS}
    for topic, names in TOPICS.items():
        for name in names.split():
            topics[topic] += unplaced.pop(name) + unplaced.pop(f"{name}_async", [])
    problems += [f"redlatch.{name} has no topic: add it to {__file__}" for name in unplaced]

    for _, module in sorted(package.modules.items()):
        if module.is_alias or module.name.startswith("_"):
            continue
        topics[module.path] = with_members(Entry(module.name, module), problems)
        for name in sorted(exports(module, problems), key=str.lower):
            entry = Entry(f"{module.name}.{name}", module[name])
            topics[module.path] += with_members(entry, problems)
    return topics


def exports(module: Definition, problems: list[str]) -> list[str]:
    if not module.exports:
        problems.append(f"{module.path} has no __all__")
    return list(map(str, module.exports or []))


def resolve(package: Definition, name: str) -> Definition:
    """Return a name's definition. Most functions are bound methods of the default Client."""
    return package["Client"].members.get(name, package[name])


def with_members(entry: Entry, problems: list[str]) -> list[Entry]:
    """Return an entry and those of its members, and report the undocumented ones."""
    entries = [entry, *members(entry)] if entry.definition.is_class else [entry]
    problems += [f"redlatch.{e.name} has no docstring" for e in entries if not e.docstring]
    return entries


def members(entry: Entry) -> list[Entry]:
    """Return the members that need their own entries. A public base class has its own."""
    cls = entry.definition
    has_public_base = any(str(base) in cls.package.exports for base in cls.bases)
    candidates = cls.members if has_public_base else cls.all_members
    extends_redis_py = any(str(base).startswith("redis.") for base in cls.bases)
    found = []
    for name, member in candidates.items():
        is_listed_as_function = entry.name == "Client" and name in cls.parent.exports
        is_documented_by_redis_py = extends_redis_py and not member.docstring
        is_documented_by_class = f"\n    {name} (" in entry.docstring
        is_elsewhere = is_listed_as_function or is_documented_by_redis_py or is_documented_by_class
        if not (name.startswith("_") or is_elsewhere):
            found.append(Entry(f"{entry.name}.{name}", member, is_member=True))
    return found
