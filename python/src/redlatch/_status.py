"""Descriptions of a lock and its holders."""

from collections.abc import Mapping
from datetime import datetime
from types import MappingProxyType
from typing import TYPE_CHECKING, NamedTuple


class _HolderTuple(NamedTuple):
    owner: str | None
    host: str | None
    pid: int | None
    command: str | None
    note: str | None
    fence: int | None
    since: datetime | None


class Holder(_HolderTuple):
    """A process that holds or waits for a lock. Unknown fields are None.

    `owner`, `host`, `pid` and `command` identify the process. `note` and `labels` are those that it
    passed. `fence` is its fencing token, and `since` is when its hold or its wait began.

    It unpacks as seven values. `labels` is only an attribute, so comparisons, `_asdict` and
    `_replace` ignore it.
    """

    if TYPE_CHECKING:  # pydantic and cattrs take an annotation for an eighth field
        labels: Mapping[str, str]
    labels = MappingProxyType({})


class Status(NamedTuple):
    """The state of a lock, as `redlatch who` reports it.

    It has the lock's `name`, `holders` and `waiters`. `state` is "free", "held", "expiring",
    "reserved", "full" or "sealed".
    """

    name: str
    state: str
    holders: tuple[Holder, ...]
    waiters: tuple[Holder, ...]
