"""Reads arrays and tables, which round and abbreviate their elements when they are printed."""

from collections.abc import Iterable
from contextlib import suppress
from typing import Any

from ._kinds import defines, kind_of

ELLIPSES = "...", "…"

_IN_CELL = str.maketrans({"\t": r"\t", "\n": r"\n", "\r": r"\r"})
_LABELS = "axes", "name", "names"
_NUMERIC_DTYPES = "biuf"  # NumPy's codes for booleans, integers and floats
_MAX_UNPADDED_SIZE = 8  # a longer float has bytes that are not part of its value


def read(array: Any) -> object:
    """Return all elements and labels, or None if the array has no way to list them.

    The result can contain other arrays, such as the labels or the vectors in a table's cells.
    """
    try:
        elements = _elements(array)
        labels = [getattr(array, name) for name in _LABELS if _has(array, name)]
    except Exception:  # a number with a unit has the methods of an array, but they fail
        return None
    if type(elements) is type(array):  # a scalar that Python has no type for
        return None
    return [elements, labels] if labels else elements


def has_ellipsis(text: str) -> bool:
    """Report whether the text may have an abbreviated array."""
    return any(ellipsis in text for ellipsis in ELLIPSES)


def may_fit(array: Any, text: str) -> bool:
    """Report whether the text has room for an array. Only two libraries' own formats are known."""
    cls = type(array)
    if cls.__name__ in ("DataFrame", "Series") and _is_printed_by_pandas(cls):
        return "\n" in text or bool(array.empty)
    is_from_numpy = (cls.__module__, cls.__name__) == ("numpy", "ndarray")
    if is_from_numpy and array.size > len(text) and not has_ellipsis(text):
        return not _is_printed_by_numpy(array)
    return True


def _is_printed_by_pandas(cls: type) -> bool:
    return str(getattr(cls.__repr__, "__module__", "")).startswith("pandas.")


def _is_printed_by_numpy(array: Any) -> bool:
    with suppress(Exception):  # the application's own format may reject an empty array
        return repr(array[:0]).startswith("array([], ")
    return False


def is_abbreviated(text: str, strings: Iterable[str]) -> bool:
    """Report whether an array's text has an ellipsis that is not a part of one of its strings."""
    if not has_ellipsis(text):
        return False
    for string in sorted(set(filter(has_ellipsis, strings)), key=len, reverse=True):
        # A string is printed as it is, as a literal, as bytes, or as a cell of a table.
        forms = string, repr(string)[1:-1], ascii(string)[1:-1], string.translate(_IN_CELL)
        for form in dict.fromkeys(forms):  # they are usually the same
            text = text.replace(form, " ")
    return has_ellipsis(text)


def _elements(array: Any) -> object:
    cls = type(array)
    if _is_plain_numeric(array):
        import hashlib

        return [array.dtype.str, array.shape, hashlib.sha256(array.tobytes()).hexdigest()]
    if defines(cls, "tolist"):
        return array.tolist()
    if defines(cls, "to_list"):  # Polars omits nanoseconds from the list, but not from the array
        return [array.to_list(), array.__array__()]
    if defines(cls, "to_pylist"):
        return array.to_pylist()
    # A table is read by column, because one array would round its integers to floats.
    if defines(cls, "items"):
        return [[name, _column(column)] for name, column in array.items()]
    if defines(cls, "to_dict"):
        return [[name, _column(column)] for name, column in array.to_dict().items()]
    return array.__array__()


def _has(array: object, name: str) -> bool:
    """Unlike hasattr, this does not find a column, which a table offers as an attribute."""
    return defines(type(array), name) or name in getattr(array, "__dict__", ())


def _is_plain_numeric(array: Any) -> bool:
    """Report whether the bytes of the array are its contents. A subclass can add a mask."""
    if type(array).__name__ != "ndarray":
        return False
    return array.dtype.kind in _NUMERIC_DTYPES and array.dtype.itemsize <= _MAX_UNPADDED_SIZE


def _column(column: object) -> object:
    """Return a column without its labels, which the table has too."""
    return _elements(column) if kind_of(column).is_array else column
