"""Finds what looks like an address or a mask in a text, and tells it from data.

A mark is data if the value holds a string that could have produced it, as with a hotel that is
named "Ritz ***". The value may have escaped that string, cut it, changed its case or joined it to
another. The strings are searched only after a mark is found, and only until all are explained.
"""

import re
from collections.abc import Iterable

_MIN_DIGITS = 5  # a shorter number is not an address
_DIGITS = rf"[0-9a-fA-F]{{{_MIN_DIGITS},16}}"
MAX_LABEL = 200  # the longest text between an address and either of its angle brackets

HEXADECIMAL = re.compile(rf"(?P<at> at )?0x(?P<digits>{_DIGITS})\b")
_ADDRESS = re.compile(rf" at 0x({_DIGITS})\b(?=.{{0,{MAX_LABEL}}}>)")  # as in the default repr
_ANY_DIGITS = re.compile(_DIGITS)

_MASK = re.compile(
    r"""
      \* (?<![\w*]\*) \*{2,} (?![\w*])  # three or more stars, apart from any word
    | [<\[] (?i:redacted|hidden) [>\]]
    | (?<=[':]) \[secure\]              # a password or a header in httpx
    | remaining\ elements\ truncated    # a long Django queryset
    """,
    re.VERBOSE,
)
_STARS = re.compile(r"\*+")
_URL_PASSWORD = re.compile(r"[^/]*://[^/:@]*:([^/@]+)@")
_METHODS = "GET|HEAD|POST|PUT|PATCH|DELETE|OPTIONS"
_REQUEST = re.compile(rf"Request\b.{{0,{MAX_LABEL}}}\b(?:{_METHODS})\b")


def has_mask(text: str) -> bool:
    """Report whether the text has something that looks like a mask."""
    return _MASK.search(text) is not None


def has_request(text: str) -> bool:
    """Report whether the text has something that looks like an HTTP request."""
    return _REQUEST.search(text) is not None


def password_mask(url: str) -> str | None:
    """Return the password that the text of a URL shows, if it looks like a mask."""
    found = _URL_PASSWORD.match(url)
    return found[1] if found and has_mask(f":{found[1]}") else None


def unexplained_addresses(text: str, strings: Iterable[str]) -> set[int]:
    """Return the addresses in the text that come from none of the strings."""
    missing = {digits.lower() for digits in _ADDRESS.findall(text)}
    if not missing:
        return set()
    lengths = set(map(len, missing))
    for string in strings:
        for digits in _ANY_DIGITS.findall(string.lower()):
            missing.difference_update(digits[:length] for length in lengths)
        if not missing:
            break
    return {int(digits, 16) for digits in missing}


def has_unexplained_mask(text: str, strings: Iterable[str]) -> bool:
    """Report whether the text has a mask that comes from none of the strings."""
    masks = {mask.lower() for mask in _MASK.findall(text)}
    if not masks:
        return False
    phrases = {mask for mask in masks if not mask.startswith("*")}
    needed_stars = max(map(len, masks - phrases), default=0)
    longest = leading = trailing = 0  # the longest runs of stars in the strings
    for string in map(str.lower, strings):
        phrases = {phrase for phrase in phrases if not _produces(string, phrase)}
        if "*" in string:
            longest = max(longest, *map(len, _STARS.findall(string)))
            leading = max(leading, len(string) - len(string.lstrip("*")))
            trailing = max(trailing, len(string) - len(string.rstrip("*")))
        are_stars_explained = needed_stars <= max(longest, trailing + leading)
        if are_stars_explained and not phrases:
            return False
    return True


def _produces(string: str, phrase: str) -> bool:
    """The value may have added either bracket, or both."""
    return phrase[:-1] in string or phrase[1:] in string or phrase[1:-1] == string
