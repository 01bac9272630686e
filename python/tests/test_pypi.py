"""Checks the files that a release uploads to PyPI, and installs from the source distribution."""

import email
import os
import re
import subprocess
import tarfile
from pathlib import Path

import pytest

import test_install
from golang import REPOSITORY
from test_install import assert_works, build, install, output

pytestmark = pytest.mark.install

python = test_install.python

FILES_URL = "https://github.com/redlatch/redlatch/blob/main/"


def build_one(directory: Path, target: str, **variables: str) -> Path:
    result = build(directory, target, PATH=os.environ["PATH"], **variables)
    assert result.returncode == 0, result.stderr
    [distribution] = directory.iterdir()
    return distribution


@pytest.fixture(scope="module")
def sdist(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return build_one(tmp_path_factory.mktemp("sdist"), "sdist")


def test_install_source_distribution(python: Path, sdist: Path) -> None:
    install(python, "--no-cache-dir", sdist)
    assert_works(python, python.parent)
    version = output(python, "-c", "import redlatch; print(redlatch.__version__)")
    assert sdist.name == f"redlatch-{version}.tar.gz"


@pytest.mark.parametrize("system", ["darwin", "windows"])
def test_source_distribution_has_the_packages_of_other_systems(
    sdist: Path, system: str, tmp_path: Path
) -> None:
    output("tar", "-xzf", sdist, "--strip-components=1", cwd=tmp_path)
    env = {**os.environ, "GOOS": system, "GOWORK": "auto"}
    args = ["go", "list", "-deps", "-f", "{{.ImportPath}} {{.GoFiles}}", "./cmd/redlatch"]
    assert output(*args, cwd=tmp_path / "go", env=env) == output(*args, cwd=REPOSITORY, env=env)


def test_twine_accepts_the_distributions(sdist: Path, tmp_path: Path) -> None:
    wheel = build_one(tmp_path, "wheel", REDLATCH_WHEEL_BINARY="/bin/echo")
    subprocess.run([REPOSITORY / ".ci" / "python", "twine", sdist, wheel], check=True)


def test_links_work_outside_the_repository(sdist: Path) -> None:
    with tarfile.open(sdist) as archive:
        info = archive.extractfile(f"{sdist.name.removesuffix('.tar.gz')}/PKG-INFO")
        metadata = email.message_from_binary_file(info)
    page_links = re.findall(r"\]\(([^)]+)\)", metadata.get_payload())
    project_links = [entry.partition(", ")[2] for entry in metadata.get_all("Project-URL")]
    assert page_links
    for link in page_links + project_links:
        assert link.startswith("https://")
        if link.startswith(FILES_URL):
            assert (REPOSITORY / link.removeprefix(FILES_URL).partition("#")[0]).is_file(), link
