"""Adds the redlatch command to the wheel, and its Go sources to the source distribution.

By default the command is built from those sources or from the enclosing repository, for the
running interpreter's platform. .ci/dist supplies a finished binary instead:

    REDLATCH_WHEEL_BINARY    its path
    REDLATCH_WHEEL_TARGET    its GOOS/GOARCH
    REDLATCH_WHEEL_VERSION   its version, as command_version returns it
    REDLATCH_WHEEL_LICENSES  a file with the licenses of the code that is linked into it
"""

import os
import platform
import re
import shutil
import subprocess
import sys
import sysconfig
import tempfile
import time
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

# A source distribution has its part of the repository in the directory BUNDLE.
PROJECT = Path(__file__).resolve().parent
BUNDLE = "go"
REPOSITORY = PROJECT / BUNDLE if (PROJECT / BUNDLE / "go.work").exists() else PROJECT.parent
BUILDINFO = "github.com/redlatch/redlatch/cmd/redlatch/internal/buildinfo"
VERSION_FILE = REPOSITORY / "cmd/redlatch/internal/buildinfo/version.txt"
COMMIT_FILE = REPOSITORY / "COMMIT"  # only in a source distribution

# The Linux binary is static, so it runs with any C library. Go 1.27 requires macOS 13.
PLATFORM_TAGS = {
    "linux/amd64": "manylinux_2_17_x86_64.musllinux_1_1_x86_64",
    "linux/arm64": "manylinux_2_17_aarch64.musllinux_1_1_aarch64",
    "darwin/amd64": "macosx_13_0_x86_64",
    "darwin/arm64": "macosx_13_0_arm64",
    "windows/amd64": "win_amd64",
}

# This template for `go list` prints the files of a package, unless it belongs to another project.
OWN_FILES = """{{if and .Module .Module.Main}}
{{range .GoFiles}}{{$.Dir}}/{{println .}}{{end}}
{{range .EmbedFiles}}{{$.Dir}}/{{println .}}{{end}}
{{end}}"""


class CommandHook(BuildHookInterface):  # type: ignore[type-arg]
    """Adds the command to a distribution."""

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        self._scratch = tempfile.TemporaryDirectory()
        if self.target_name == "sdist":
            self._add_sources(build_data)
        else:
            self._add_binary(version, build_data)

    def _add_sources(self, build_data: dict[str, Any]) -> None:
        """Add the Go sources, with the version and the commit that a clone reads from Git."""
        files = {path: path for path in command_sources()}
        for path, text in (VERSION_FILE, command_version()), (COMMIT_FILE, commit()):
            files[path] = Path(self._scratch.name, path.name)
            files[path].write_bytes(f"{text}\n".encode())
        for path in sorted(files):
            name = path.relative_to(REPOSITORY).as_posix()
            build_data["force_include"][str(files[path])] = f"{BUNDLE}/{name}"

    def _add_binary(self, version: str, build_data: dict[str, Any]) -> None:
        """Add the binary as a script, so that the command starts without Python."""
        target = os.environ.get("REDLATCH_WHEEL_TARGET") or host_target()
        if target not in PLATFORM_TAGS:
            sys.exit(f"redlatch: {target} is not supported: use {', '.join(PLATFORM_TAGS)}")

        binary = os.environ.get("REDLATCH_WHEEL_BINARY") or build(target, self._scratch.name)
        build_data["shared_scripts"][binary] = "redlatch.exe" if "windows" in target else "redlatch"
        if licenses := os.environ.get("REDLATCH_WHEEL_LICENSES"):
            directory = f"redlatch-{self.metadata.version}.dist-info/licenses"
            build_data["force_include"][licenses] = f"{directory}/THIRD_PARTY_LICENSES"
        if version != "editable":
            module = Path(self._scratch.name, "_version.py")
            module.write_bytes(f'VERSION = "{self.metadata.version}"\n'.encode())
            build_data["force_include"][str(module)] = "redlatch/_version.py"
        build_data["pure_python"] = False
        build_data["tag"] = f"py3-none-{PLATFORM_TAGS[target]}"

    def finalize(self, version: str, build_data: dict[str, Any], artifact_path: str) -> None:
        self._scratch.cleanup()


def host_target() -> str:
    if sys.platform == "win32":  # on Arm, platform.machine ignores an emulated x86-64 interpreter
        return sysconfig.get_platform().replace("win-", "windows/").replace("win32", "windows/386")
    machine = platform.machine().lower()
    arch = {"x86_64": "amd64", "aarch64": "arm64"}.get(machine, machine)
    return f"{sys.platform}/{arch}"


def build(target: str, directory: str) -> str:
    """Build the command with the same flags as .ci/dist, and return its path."""
    binary = os.path.join(directory, "redlatch")
    ldflags = f"-s -w -X {BUILDINFO}.release={command_version()} -X {BUILDINFO}.revision={commit()}"
    go(target, "build", "-trimpath", "-buildvcs=false", f"-ldflags={ldflags}", "-o", binary)
    return binary


def command_sources() -> set[Path]:
    """Return the files that build the command for every supported platform.

    They include the go.mod of every module in the workspace, because all of them together select
    the versions of the dependencies.
    """
    paths = set(REPOSITORY.glob("go.work*"))
    for target in PLATFORM_TAGS:
        files = go(target, "list", "-buildvcs=false", "-deps", "-f", OWN_FILES)
        paths.update(Path(file) for file in files.splitlines() if file)
    for module in go("linux/amd64", "list", "-m", "-f", "{{.Dir}}").splitlines():
        paths.update(Path(module).glob("go.mod"), Path(module).glob("go.sum"))
    return {path.resolve() for path in paths}


def go(target: str, *args: str) -> str:
    """Run a go command for the target in the command's directory, and return its output."""
    if not shutil.which("go"):
        sys.exit("redlatch: go is not in PATH: install Go, or install a wheel from `make dist`")
    system, arch = target.split("/")
    return subprocess.check_output(
        ["go", *args],
        cwd=REPOSITORY / "cmd" / "redlatch",
        env={**os.environ, "GOOS": system, "GOARCH": arch, "CGO_ENABLED": "0", "GOWORK": "auto"},
        encoding="utf-8",
    )


def commit() -> str:
    """Return the commit of the sources, which is empty if it is unknown."""
    if COMMIT_FILE.exists():
        return COMMIT_FILE.read_text(encoding="ascii").strip()
    return git("describe", "--always", "--exclude=*", "--abbrev=12", "--dirty")


def command_version() -> str:
    """Return the declared version. Between releases, add the commit, if this is a clone.

    The commit's time makes a later build an upgrade for pip, dpkg and rpm.
    """
    if version := os.environ.get("REDLATCH_WHEEL_VERSION"):
        return version
    if not VERSION_FILE.exists():
        sys.exit("redlatch: the Go sources are missing: build in a copy of the whole repository")
    version = VERSION_FILE.read_text(encoding="ascii").strip()
    head = git("log", "-1", "--no-show-signature", "--format=%ct %H")
    if not head or not version.endswith("-dev"):
        return version
    seconds, digest = head.split()
    return f"{version}.{time.strftime('%Y%m%d%H%M%S', time.gmtime(int(seconds)))}-{digest[:12]}"


def package_version(version: str) -> str:
    """Convert the command's version to PEP 440."""
    return re.sub(r"-dev\.(\d{14})-", r".dev\1+g", version).replace("-dev", ".dev0")


def git(*args: str) -> str:
    """Return the output of a Git command, which is empty if it fails or this is not a clone."""
    if not (REPOSITORY / ".git").exists() or not shutil.which("git"):
        return ""
    result = subprocess.run(["git", *args], cwd=REPOSITORY, capture_output=True, text=True)
    return result.stdout.strip()
