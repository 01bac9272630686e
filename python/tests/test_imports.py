"""The package's import graph."""

import ast
import graphlib
from pathlib import Path

import redlatch

MODULES = {path.stem: path for path in Path(redlatch.__file__).parent.glob("*.py")}


def imports(path: Path) -> set[str]:
    """Return the package's modules that a file imports, also in functions and for type checking."""
    names = []
    for node in ast.walk(ast.parse(path.read_text(encoding="utf-8"))):
        if isinstance(node, ast.Import):
            names += [alias.name for alias in node.names]
        elif isinstance(node, ast.ImportFrom):
            module = ".".join(filter(None, ["redlatch" if node.level else "", node.module]))
            names += [f"{module}.{alias.name}" for alias in node.names]
    parts = [[*name.split("."), ""] for name in names]
    return {p[1] if p[1] in MODULES else "__init__" for p in parts if p[0] == "redlatch"}


def test_there_are_no_import_cycles() -> None:
    graph = {name: imports(path) for name, path in MODULES.items()}
    order = list(graphlib.TopologicalSorter(graph).static_order())
    assert order.index("_errors") < order.index("_client") < order.index("__init__")
