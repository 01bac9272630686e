"""The manual's way to build the URL of a directory."""

import re

import pytest

import golang
import redlatch


@pytest.mark.parametrize("profile", ["Jane Doe", "José"])
def test_pytest_recipe_names_its_own_directory(tmp_path, profile):
    manual = (golang.REPOSITORY / "docs" / "testing.md").read_text(encoding="utf-8")
    (expression,) = re.findall(r"def private_locks\(.*\n.*\n.*override\((.*)\):", manual)
    directory = tmp_path / profile
    directory.mkdir()
    with redlatch.Client(eval(expression, {"tmp_path": directory})) as client, client.lock("x"):
        assert (directory / "locks").is_dir()
