"""Hard arguments keep the outcomes and names that names/outcomes.txt records."""

import json
import os
import subprocess
import sys
from pathlib import Path
from typing import NamedTuple

import pytest

pytestmark = pytest.mark.unix

CORPUS = Path(__file__).with_name("names")
USES = "lock", "escape", "once", "cached"

# A release handled these correctly, but they cannot be told from values that it got wrong.
DOUBTFUL = {
    "own repr, computed stars",
    "own repr, computed offset",
    "own repr, like a dataclass, unique",
    "hidden field in a Namespace, unique",
    "numpy long array, unique start",
}
# Only once warns about this. What it hides happens to make no difference.
DOUBTFUL_FOR_ONCE = {"secret beside a unique ID"}
# An equal set that was built in another order had another name.
RENAMED = {"own repr, colliding ints"}
# v0.6 rejected this, but it cannot be told from a title that a user has typed.
UNDETECTED = {"own repr, mask that it holds"}


class Cell(NamedTuple):
    """The outcomes of one case in one use."""

    releases: list[str]  # v0.6 and v0.7
    outcome: str
    released_name: str
    name: str


def parse_cell(text):
    outcomes, _, names = text.strip().partition(" ")
    history = outcomes.split(">")
    *releases, outcome = history if len(history) > 1 else history * 3
    return Cell(releases, outcome, released_name=names.split(">")[0], name=names.split(">")[-1])


def recorded():
    """Return the cells of each module, by case and use."""
    modules = {}
    for line in (CORPUS / "outcomes.txt").read_text(encoding="utf-8").splitlines():
        if line.startswith("== "):
            cells = modules[line.split()[1]] = {}
        elif line and not line.startswith("#"):
            case, *columns = line.split("|")
            for use, column in zip(USES, columns, strict=True):
                cells[case.strip(), use] = parse_cell(column)
    return modules


def differences(module, environment=None):
    """Measure a module's cases, and return the results that differ from the recorded ones."""
    command = [sys.executable, str(CORPUS / "measure.py"), module]
    results = json.loads(subprocess.check_output(command, env=environment))
    cells = recorded()[module]
    assert {(case, use) for case in results for use in USES} == set(cells)
    return [
        f"{case}, {use}: got {results[case][use]}, want {cell.outcome} {cell.name}"
        for (case, use), cell in cells.items()
        if results[case][use] != {"outcome": cell.outcome, "name": cell.name}
    ]


def test_cases_have_their_recorded_outcomes():
    assert differences("cases") == []


@pytest.fixture(scope="module")
def heavy_libraries(tmp_path_factory):
    """The variables with which Python finds the libraries in requirements.txt."""
    directory = tmp_path_factory.mktemp("libraries")
    install = [sys.executable, "-m", "pip", "install", "--quiet", "--no-compile", "--no-deps"]
    requirements = CORPUS / "requirements.txt"
    subprocess.run([*install, "--target", directory, "--requirement", requirements], check=True)
    return {"PYTHONPATH": str(directory)}


@pytest.mark.proof
@pytest.mark.timeout(1800)
def test_heavy_cases_have_their_recorded_outcomes(heavy_libraries):
    assert differences("heavy_cases", os.environ | heavy_libraries) == []


@pytest.mark.proof
def test_array_is_read_only_if_it_may_be_printed(heavy_libraries):
    command = [sys.executable, CORPUS / "array_checks.py"]
    assert subprocess.call(command, env=os.environ | heavy_libraries) == 0


def regression(case, use, cell):
    """Return how a recorded outcome is worse than that of a release, if it is."""
    if "right" in cell.releases:
        may_warn = case in DOUBTFUL or (use == "once" and case in DOUBTFUL_FOR_ONCE)
        if cell.outcome != "right" and not (cell.outcome == "warned" and may_warn):
            return "a release was right"
        if cell.name not in (cell.released_name, "") and case not in RENAMED:
            return "renamed"
    elif cell.outcome in ("crash", "slow"):
        return cell.outcome
    elif cell.outcome in ("shared", "split") and case not in UNDETECTED:
        is_only_waiting = (use, cell.outcome) == ("lock", "shared") and "shared" in cell.releases
        if set(cell.releases) != {cell.outcome} and not is_only_waiting:
            return "a release was safer"
    return None


def test_recorded_outcomes_are_no_worse_than_those_of_any_release():
    cells = [item for module in recorded().values() for item in module.items()]
    assert cells
    found = {(case, use): regression(case, use, cell) for (case, use), cell in cells}
    assert {key: problem for key, problem in found.items() if problem} == {}
