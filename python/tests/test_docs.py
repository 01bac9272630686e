"""Runs the documentation's standalone examples. test_frameworks.py runs the recipes."""

import subprocess
import sys

import pytest

import pages


@pytest.mark.parametrize(
    ("page", "printed"),
    [
        ("README.md", "one worker at a time, fence"),
        ("docs/python.md", "saving with fence"),
        ("docs/python.md", "first delivery"),
    ],
)
def test_example(page, printed):
    args = [sys.executable, "-c", pages.example(page, printed)]
    assert printed in subprocess.check_output(args, text=True)
