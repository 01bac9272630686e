"""Descriptions of a lock and its holders."""

from datetime import datetime
from typing import NamedTuple


class Holder(NamedTuple):
    """A process that holds or waits for a lock. Unknown fields are None."""

    owner: str | None
    host: str | None
    pid: int | None
    command: str | None
    note: str | None
    fence: int | None
    since: datetime | None


class Status(NamedTuple):
    """The state of a lock, as `redlatch who` reports it."""

    name: str
    state: str
    holders: tuple[Holder, ...]
    waiters: tuple[Holder, ...]
