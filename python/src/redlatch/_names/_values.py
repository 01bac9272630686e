"""Decides which values can be part of a name.

The text of such a value must be the same in every process, and differ from that of other values.
Nothing about an arbitrary object shows that, so only the types listed here are accepted.
"""

import datetime
import decimal
import enum
import ipaddress
import numbers
import pathlib
import re
import uuid
from collections.abc import Callable
from typing import Any

SCALARS = frozenset(
    {str, bytes, int, float, bool, type(None), datetime.date, datetime.datetime, uuid.UUID}
)
"""The common types. Stored cache labels describe them differently from all others."""

_OTHER_NUMBERS = complex, decimal.Decimal

# Subclasses count too, because database drivers and date libraries return their own.
_VALUE_CLASSES = (
    datetime.date,
    datetime.time,
    datetime.timedelta,
    ipaddress.IPv4Address,
    ipaddress.IPv4Network,
    ipaddress.IPv6Address,
    ipaddress.IPv6Network,
    pathlib.PurePath,
    uuid.UUID,
)

_NUMERAL = re.compile(r"[-+./0-9E]+", re.IGNORECASE)


def is_identified_by_text(value: Any, printer: Callable[[Any], str]) -> bool:
    """Report whether the text that printer returns for a value identifies that value."""
    kind = type(value)  # isinstance would evaluate a lazy object
    if kind in SCALARS or kind in _OTHER_NUMBERS or issubclass(kind, _VALUE_CLASSES):
        return True
    if kind is tuple or kind is list:
        return all(is_identified_by_text(element, repr) for element in value)
    if issubclass(kind, enum.Enum):
        shows_value = printer in (repr, ascii)
        return not shows_value or is_identified_by_text(value.value, repr)
    # Other strings and numbers, such as Django's SafeString or NumPy's, must not mask their value.
    if issubclass(kind, str):
        return str.__eq__(printer(value), printer(str.__str__(value)))
    return issubclass(kind, numbers.Number) and _NUMERAL.fullmatch(printer(value)) is not None
