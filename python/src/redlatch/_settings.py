"""A client's settings."""

import os
import sys

from . import _protocol, _validate
from ._events import OnEvent

_MAX_URL = 4096


class Settings:
    """Keeps the URL out of local variables, which error reporters print with a traceback."""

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

    def same_agent(self, other: "Settings") -> bool:
        """Report whether both would start the same agent."""
        keys = "url", "namespace", "gaps", "owner", "profile"
        return all(getattr(self, key) == getattr(other, key) for key in keys)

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
