"""A client's settings."""

from __future__ import annotations

import os
import sys
import warnings
from typing import Any

from . import _protocol, _validate
from ._events import OnEvent

_MAX_URL = 4096
_AGENT_KEYS = "url", "namespace", "gaps", "owner", "profile"

Origin = tuple[str, int, int]
"""Identifies a client in every process: the module and line that created it, and an ordinal."""


class _Omitted:
    def __repr__(self) -> str:
        return "..."


OMITTED: Any = _Omitted()


class Settings:
    """Keeps the URL out of local variables, which error reporters print with a traceback."""

    origin: Origin = ("", 0, -1)
    modules: frozenset[str] = frozenset()  # those whose top-level code called configure
    parents_modules: frozenset[str] = frozenset()  # those that did so in the parent process

    def __init__(
        self,
        url: str | None,
        namespace: str | None,
        gaps: bool,
        owner: str | None = None,
        profile: str | None = None,
        on_event: OnEvent | None = None,
    ) -> None:
        self.url = url
        self.namespace = namespace
        self.gaps = gaps
        self.owner = owner
        self.profile = profile
        self.on_event = on_event
        self.configured_namespace: str | None = None  # as the agent last reported it, or ""

    def same_agent(self, other: Settings) -> bool:
        """Report whether both would start the same agent."""
        return all(getattr(self, key) == getattr(other, key) for key in _AGENT_KEYS)

    def same_client(self, other: Settings) -> bool:
        """Report whether both belong to one client or to its pickled copies, and are equal."""
        return self is other or (self.origin == other.origin and self.same_agent(other))

    def replace(self, **changes: object) -> Settings:
        """Return a copy with some changes."""
        copy = Settings(None, None, False)
        vars(copy).update(vars(self), configured_namespace=None, **changes)
        return copy

    def apply(self, arguments: Settings) -> Settings:
        """Return the valid settings that follow a call of configure. Arguments may be OMITTED."""
        keys = *_AGENT_KEYS, "on_event"
        passed = {key for key in keys if getattr(arguments, key) is not OMITTED}
        replaces_all = passed <= {"url"} or ("url" in passed and arguments.url is not None)
        omitted = Settings(None, None, False) if replaces_all else self
        settings = self.replace()
        for key in keys:
            setattr(settings, key, getattr(arguments if key in passed else omitted, key))
        settings.validate()
        for key in "namespace", "profile":  # a profile can have a namespace
            if replaces_all and key not in passed and (dropped := getattr(self, key)):
                remedy = f"pass it again, or pass {key}=None"
                warnings.warn(f"configure drops {key}={dropped!r}: {remedy}", stacklevel=4)
        return settings

    def validate(self) -> None:
        """Raise TypeError or ValueError for an invalid setting. The agent parses the URL."""
        if self.url is not None:
            if not isinstance(self.url, str):
                raise TypeError(f"url must be a str, not {type(self.url).__name__}")
            if not 0 < len(self.url) <= _MAX_URL:
                raise ValueError(f"url must have 1 to {_MAX_URL} characters, or be None")
        if self.namespace is not None:
            _validate.name("namespace", self.namespace)
        _validate.flag("gaps", self.gaps)
        for label, value in ("owner", self.owner), ("profile", self.profile):
            if value is not None and not _validate.text(label, value):
                raise ValueError(f"{label} is empty")
        if self.on_event is not None:
            _validate.callback("on_event", self.on_event)

    def hello(self) -> bytes:
        """Return the encoded hello request."""
        return _protocol.encode(
            _protocol.request(
                "hello",
                protocol=_protocol.VERSION,
                pid=os.getpid(),
                program=_program(),
                store=self.url,
                namespace=self.namespace,
                owner=self.owner,
                profile=self.profile,
                foreign=self.gaps,
                lifeline=True,
            )
        )


def _program() -> str:
    directory, script = os.path.split(sys.argv[0] if sys.argv else "")
    if script == "__main__.py":
        script = os.path.basename(directory)
    return script if script.isprintable() and script not in ("", "-", "-c", "-m") else "python"
