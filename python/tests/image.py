"""Builds and runs a Dockerfile in Linux namespaces, without a container engine.

The host's system directories and interpreter stand in for the image python, and its Go
installation for the image golang.
"""

import json
import os
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

from golang import REPOSITORY

_PYTHON = os.path.realpath(sys.base_prefix)  # a link's target would not be mounted
_SYSTEM = ["/bin", "/dev", "/etc", "/lib", "/lib64", "/sbin", "/usr", _PYTHON]


def in_container(*command):
    """Return a command line that runs the command as process 1 of new namespaces."""
    user = [] if os.geteuid() == 0 else ["--map-root-user"]
    return ["unshare", *user, "--pid", "--fork", "--mount-proc", "--kill-child", *command]


def first_process(container):
    """Return the host's ID of a running container's process 1."""
    return int(subprocess.check_output(["ps", "-o", "pid=", "--ppid", str(container.pid)]))


def _go_env(name):
    return subprocess.check_output(["go", "env", name], text=True).strip()


class Stage:
    """A stage of a Dockerfile, whose own files are in the directory root."""

    def __init__(self, root):
        self.root = root
        self.mounts = {path: path for path in _SYSTEM if os.path.exists(path)}
        self.env = {"PATH": f"{_PYTHON}/bin:/usr/bin:/bin"}
        self.user = None
        self.command = None
        for directory in "/proc", "/tmp":
            self.path(directory).mkdir(parents=True)

    def path(self, absolute):
        return self.root / absolute.lstrip("/")

    def run(self, script):
        """Run a build step, with the host's caches and package settings."""
        shared = [str(Path.home()), _go_env("GOCACHE"), _go_env("GOMODCACHE")]
        mounts = {path: path for path in shared if os.path.exists(path)} | self.mounts
        env = os.environ | {"TMPDIR": "/tmp"} | self.env
        command = self._command_line(mounts, [], [], env, ["/bin/sh", "-c", script])
        subprocess.run(command, check=True)

    def command_line(self, env, command=None):
        """Return a command line that runs the image as its user, read-only and without Go."""
        uid, gid = self.user.split(":")
        user = [f"--map-user={uid}", f"--map-group={gid}"]
        if os.geteuid() == 0:
            user = [f"--setuid={uid}", f"--setgid={gid}"]
        restrictions = [["mount", "-o", "remount,bind,ro", self.root]]
        go = _go_env("GOROOT")
        if any(Path(go).is_relative_to(path) for path in self.mounts):
            restrictions.append(["mount", "-t", "tmpfs", "-o", "ro", "none", self.path(go)])
        command = command or self.command
        return self._command_line(self.mounts, restrictions, user, self.env | env, command)

    def _command_line(self, mounts, restrictions, user, env, command):
        steps = [["mount", "--bind", self.root, self.root]]
        for target, source in {**mounts, "/proc": "/proc"}.items():
            self.path(target).mkdir(parents=True, exist_ok=True)
            steps.append(["mount", "--rbind", source, self.path(target)])
        variables = [f"{name}={value}" for name, value in env.items()]
        enter = ["exec", "unshare", *user, f"--root={self.root}", "/usr/bin/env", "-i"]
        steps += [*restrictions, [*enter, *variables, *command]]
        return in_container("sh", "-ec", "\n".join(shlex.join(map(str, step)) for step in steps))


def build(dockerfile, directory):
    """Follow a Dockerfile whose context is the repository, and return its last stage."""
    context = directory / "context"
    ignored = {REPOSITORY / path for path in Path(f"{dockerfile}.dockerignore").read_text().split()}
    shutil.copytree(
        REPOSITORY,
        context,
        ignore=lambda parent, names: [name for name in names if Path(parent, name) in ignored],
    )
    stages = {}
    for line in dockerfile.read_text().splitlines():
        if not line or line.startswith("#"):
            continue
        match line.split():
            case ["FROM", image, *alias] if image.startswith("python:"):
                name = alias[-1] if alias else "final"
                stage = stages[name] = Stage(directory / name)
            case ["COPY", image, "/usr/local/go", target] if image.startswith("--from=golang:"):
                stage.mounts[target] = _go_env("GOROOT")
            case ["COPY", origin, source, target]:
                _copy(stages[origin.removeprefix("--from=")].path(source), stage.path(target))
            case ["COPY", source, target]:
                _copy(context / source, stage.path(target))
            case ["ENV", assignment]:
                variable, value = assignment.split("=", 1)
                stage.env[variable] = value.replace("$PATH", stage.env["PATH"])
            case ["RUN", *_]:
                stage.run(line.removeprefix("RUN "))
            case ["USER", user]:
                stage.user = user
            case ["CMD", *_]:
                stage.command = json.loads(line.removeprefix("CMD "))
            case _:
                raise ValueError(f"unsupported instruction: {line}")
    return stage


def _copy(source, target):
    target.parent.mkdir(parents=True, exist_ok=True)
    if source.is_dir():
        shutil.copytree(source, target, symlinks=True)
    else:
        shutil.copy(source, target)
