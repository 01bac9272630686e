"""Extracts examples from the documentation, so that tests run what users read."""

import re
import textwrap

from golang import REPOSITORY


def example(page: str, containing: str = "", language: str = "python") -> str:
    """Return the page's only block in the language that contains the given text."""
    text = (REPOSITORY / page).read_text(encoding="utf-8")
    blocks = re.findall(rf"^ *```{language}\n(.*?)^ *```", text, re.MULTILINE | re.DOTALL)
    [block] = [block for block in blocks if containing in block]
    return textwrap.dedent(block)  # a block in a list is indented


def recipe(file: str) -> str:
    """Return the source of a module in examples/recipes."""
    return (REPOSITORY / "examples" / "recipes" / file).read_text(encoding="utf-8")
