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

    It unpacks as seven values. `labels` is only an attribute, so comparisons, `_asdict` and
    `_replace` ignore it.
    """

    if TYPE_CHECKING:  # pydantic and cattrs take an annotation for an eighth field
        labels: Mapping[str, str]
    labels = MappingProxyType({})


class Status(NamedTuple):
    """The state of a lock, as `redlatch who` reports it."""

    name: str
    state: str
    holders: tuple[Holder, ...]
    waiters: tuple[Holder, ...]
