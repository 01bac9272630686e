"""Installs the package in each documented way, and uses it outside the checkout without Go."""

import json
import os
import re
import subprocess
import sys
import tarfile
import venv
import zipfile

import pytest
from packaging.utils import parse_wheel_filename

import pages
from golang import REPOSITORY, VERSION_FILE

pytestmark = pytest.mark.install

SOURCE = REPOSITORY / "python"
DECLARED_VERSION = VERSION_FILE.read_text().strip()


def output(*args, **options):
    return subprocess.check_output(args, text=True, **options).strip()


def commit():
    return output("git", "rev-parse", "--short=12", "HEAD", cwd=REPOSITORY)


@pytest.fixture(scope="module", autouse=True)
def wheel(tmp_path_factory):
    """This platform's wheel from `make dist`. Building it also fills Go's cache for the tests."""
    dist = tmp_path_factory.mktemp("dist")
    target = output("go", "env", "GOHOSTOS", "GOHOSTARCH").replace("\n", "/")
    output(REPOSITORY / ".ci" / "dist", target, env={**os.environ, "DIST": str(dist)})
    [wheel] = dist.glob("*.whl")
    return wheel


@pytest.fixture
def python(monkeypatch, tmp_path):
    """The interpreter of an empty virtual environment."""
    monkeypatch.delenv("REDLATCH_BIN")
    monkeypatch.delenv("PYTHONPATH", raising=False)
    monkeypatch.setenv("PYTHONUSERBASE", str(tmp_path / "user"))
    monkeypatch.chdir(tmp_path)
    venv.create(tmp_path / "venv", symlinks=True)
    return tmp_path / "venv" / "bin" / "python"


def without_go():
    return {**os.environ, "PATH": "/nonexistent"}


def install(python, *args, env=None):
    output(sys.executable, "-m", "pip", "--python", python, "install", *args, env=env)


def assert_works(python, scripts):
    def run(*args):
        return output(*args, env=without_go())

    for page in ("README.md", "python/README.md"):
        assert run(python, "-c", pages.example(page)).startswith("one worker at a time")
    assert run(scripts / "redlatch", "run", "hello", "--", "/bin/echo", "hi") == "hi"

    command = json.loads(run(python, "-m", "redlatch", "version", "--json"))
    assert command["commit"].startswith(commit())
    assert command["version"].startswith(DECLARED_VERSION)
    package = run(python, "-c", "import redlatch; print(redlatch.__version__)")
    assert package.startswith(DECLARED_VERSION.replace("-", "."))


def git_requirement():
    """Return the README's argument of pip, with this clone in place of the public repository."""
    [printed] = re.findall(r"pip install '(.*?)'", pages.example("README.md", "git+", "sh"))
    return printed.replace("https://github.com/redlatch/redlatch", REPOSITORY.as_uri())


@pytest.mark.parametrize(
    "args",
    [[SOURCE], ["--editable", SOURCE], [git_requirement()]],
    ids=["directory", "editable", "git"],
)
def test_install_from_source(python, args):
    install(python, *args)
    assert_works(python, python.parent)


def test_install_wheel(python, wheel):
    install(python, "--no-index", "--find-links", wheel.parent, "redlatch", env=without_go())
    assert_works(python, python.parent)


def test_install_wheel_that_pip_built(python, tmp_path):
    page = (REPOSITORY / "docs/install.md").read_text(encoding="utf-8")
    [build_args] = re.findall(r"`pip (wheel .*?)`", page)
    [install_args] = re.findall(r"`pip install (--no-index .*?)`", page)
    (tmp_path / "python").symlink_to(SOURCE)
    output(sys.executable, "-m", "pip", *build_args.split())
    install(python, *install_args.split(), env=without_go())
    assert_works(python, python.parent)


def test_install_wheel_for_user(python, wheel, tmp_path):
    venv.create(tmp_path / "venv", symlinks=True, system_site_packages=True)  # enables --user
    install(python, "--no-index", "--user", wheel, env=without_go())
    assert_works(python, tmp_path / "user" / "bin")


@pytest.mark.parametrize("option", ["--target", "--prefix"])
def test_install_wheel_in_directory(python, wheel, option, monkeypatch, tmp_path):
    directory = tmp_path / "vendor"
    install(python, "--no-index", option, directory, wheel, env=without_go())
    [metadata] = directory.rglob("*.dist-info")
    monkeypatch.setenv("PYTHONPATH", str(metadata.parent))
    assert_works(python, directory / "bin")


def test_wheel_contents(wheel):
    _, version, _, _ = parse_wheel_filename(wheel.name)
    with zipfile.ZipFile(wheel) as archive:
        info = f"redlatch-{version}.dist-info"
        assert "redlatch/py.typed" in archive.namelist()
        assert archive.namelist().count("redlatch/_version.py") == 1
        assert archive.read("redlatch/_version.py").decode() == f'VERSION = "{version}"\n'
        assert archive.read(f"{info}/licenses/LICENSE") == (REPOSITORY / "LICENSE").read_bytes()
        assert b"Requires-Dist" not in archive.read(f"{info}/METADATA")
    assert wheel.name in (wheel.parent / "SHA256SUMS").read_text()


def test_distributions_have_the_license_of_every_linked_module(wheel, tmp_path):
    _, version, _, _ = parse_wheel_filename(wheel.name)
    with zipfile.ZipFile(wheel) as archive:
        text = archive.read(f"redlatch-{version}.dist-info/licenses/THIRD_PARTY_LICENSES").decode()
        binary = archive.extract(f"redlatch-{version}.data/scripts/redlatch", tmp_path)
    os.chmod(binary, 0o700)
    modules = re.findall(r"\tdep\t(\S+)\t(v\S+)", output("go", "version", "-m", binary))
    modules = [module for module in modules if not module[0].startswith("github.com/redlatch/")]
    assert len(modules) > 10
    for path, module_version in modules:
        assert f"  {path}@{module_version}\n" in text
        assert f"======== {path}/" in text
    for part in "======== go/LICENSE", "Mozilla Public License Version 2.0", "grpc/NOTICE":
        assert part in text

    [tarball] = wheel.parent.glob("redlatch-*-*.tar.gz")  # not the source distribution
    with tarfile.open(tarball) as archive:
        name = tarball.name.removesuffix(".tar.gz")
        assert archive.extractfile(f"{name}/THIRD_PARTY_LICENSES").read().decode() == text
    for package in wheel.parent.glob("*.rpm"):  # its header lists the files without compression
        assert b"THIRD_PARTY_LICENSES" in package.read_bytes()


def build(directory, target, **variables):
    args = [sys.executable, "-m", "hatchling", "build", "-t", target, "-d", directory]
    env = without_go() | variables
    return subprocess.run(args, cwd=SOURCE, env=env, capture_output=True, text=True)


@pytest.mark.parametrize(
    ("platform", "version", "expected"),
    [
        ("darwin/arm64", "1.2.3", "1.2.3-py3-none-macosx_13_0_arm64"),
        ("windows/amd64", "1.2.3", "1.2.3-py3-none-win_amd64"),
        ("darwin/amd64", "1.2.3-dev", "1.2.3.dev0-py3-none-macosx_13_0_x86_64"),
        (
            "linux/arm64",
            "1.2.4-dev.20260102030405-012345678901",
            "1.2.4.dev20260102030405+g012345678901-py3-none-"
            "manylinux_2_17_aarch64.musllinux_1_1_aarch64",
        ),
    ],
)
def test_wheel_name(platform, version, expected, tmp_path):
    result = build(
        tmp_path,
        "wheel",
        REDLATCH_WHEEL_BINARY="/bin/echo",
        REDLATCH_WHEEL_TARGET=platform,
        REDLATCH_WHEEL_VERSION=version,
    )
    assert os.listdir(tmp_path) == [f"redlatch-{expected}.whl"], result.stderr


@pytest.mark.parametrize(
    ("target", "variables", "message"),
    [
        ("wheel", {}, "go is not in PATH"),
        ("wheel", {"REDLATCH_WHEEL_TARGET": "freebsd/amd64"}, "freebsd/amd64 is not supported"),
        ("sdist", {}, "go is not in PATH"),
    ],
)
def test_impossible_build_is_explained(target, variables, message, tmp_path):
    result = build(tmp_path, target, **variables)
    assert result.returncode == 1
    assert message in result.stderr
