"""An argument with its text, and which of its parts that text shows."""

import re
from collections.abc import Callable, Iterable, Iterator
from typing import Any

from . import _walk
from ._kinds import kind_of

_INNER_WORD = re.compile(r"(?<=\W)\w+(?=\W)")
_WORD = re.compile(r"\w+")


class Printout:
    """A value that is not a scalar, and what it printed. It lasts for one call."""

    def __init__(self, value: object, text: str) -> None:
        self.value = value
        self.text = text
        self._parts: list[Any] | None = None
        self._words: set[str] | None = None
        self._position = 0  # where contains last found a piece
        self._contained: dict[str, bool] = {}
        self._shown: dict[str, bool] = {}

    @property
    def parts(self) -> list[Any]:
        """The value and the objects in it that may be printed."""
        if self._parts is None:
            self._parts = _walk.printed_parts(self.value, self.text)
        return self._parts

    def pieces(
        self, part: object, printers: Iterable[Callable[[Any], str]] = (repr, str)
    ) -> Iterator[str]:
        """Yield the texts of a part that occur in the text of the value."""
        for printer in printers:
            try:
                piece = printer(part)
            except Exception:  # a part that is not printed may be unable to print
                continue
            if piece and self.contains(piece):
                yield piece

    def may_list_fields(self, record: object) -> bool:
        """Report whether the text may be from a record's generated method.

        Calling that method to find out would print the fields, and printing one can run a query.
        """
        kind = kind_of(record)
        if kind.hidden_attrs:
            return self.contains(f"{type(record).__name__}(")
        return all(self.contains(f"{name}=") for name in kind.shown_fields)

    def contains(self, piece: str) -> bool:
        """Report whether the text has the piece. Many calls take about as long as one search."""
        if piece not in self._contained:
            self._contained[piece] = piece == self.text or self._search(piece)
        return self._contained[piece]

    def shows(self, piece: str) -> bool:
        """Report whether the text has the piece more often than the value's strings explain."""
        if piece not in self._shown:
            self._shown[piece] = self.contains(piece) and not self._is_typed(piece)
        return self._shown[piece]

    def _is_typed(self, piece: str) -> bool:
        typed = sum(string.count(piece) for string in _walk.strings(self.value, self.text))
        return typed >= self.text.count(piece)

    def _search(self, piece: str) -> bool:
        # The words rule out most pieces that are absent.
        if self._words is None:
            self._words = set(_WORD.findall(self.text))
        if not self._words.issuperset(_INNER_WORD.findall(piece)):
            return False
        # Parts are normally printed in turn, so the next one is near.
        position = self.text.find(piece, self._position)
        if position < 0:
            position = self.text.find(piece)
        if position < 0:
            return False
        self._position = position
        return True
