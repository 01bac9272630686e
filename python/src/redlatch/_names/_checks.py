"""Checks that the text of an argument identifies it. This is a safety net, not a guarantee.

A text fails if it has a memory address, because equal values then get different names. It also
fails if it omits something, because different values then get one name.

The whole text is searched, so an unknown class is checked like any other. What a user may have
typed is then ruled out. A class that omits something without leaving a trace is not detected.
"""

import itertools
import re
from collections.abc import Collection, Iterator
from contextlib import suppress
from typing import Any, NamedTuple

from . import _arrays, _marks, _walk
from ._kinds import SCALARS, defines, kind_of
from ._printout import Printout

_NUMERAL = re.compile(r"[-+./0-9E]+", re.IGNORECASE)
_COOKIE_READERS = "cookies", "get_signed_cookie"
# Where web frameworks keep the address that a request came from.
_CLIENT_ADDRESSES = "remote_addr", "remote_ip", "remote", "client", "META"


class Flaw(NamedTuple):
    """Why a text may not identify its value."""

    message: str  # it never has the text, which may be secret
    is_certain: bool  # otherwise the check cannot tell, and the program must keep working


def is_plain(value: Any, text: str) -> bool:
    """Report whether a value prints as a number or as its own characters, and needs no check."""
    kind = kind_of(value)
    if kind.has_secret:
        return False
    if kind.is_number:
        return _NUMERAL.fullmatch(text) is not None
    return issubclass(type(value), str) and str.__eq__(value, text)


def find_address(printout: Printout) -> Flaw | None:
    """Return a flaw if the text has a memory address."""
    value, text = printout.value, printout.text
    if "0x" not in text:
        return None
    if _has_address_of_part(printout):
        return _address_flaw(value, is_certain=True)
    addresses = _marks.unexplained_addresses(text, _walk.strings(value, text))
    if not addresses:
        return None
    # Any other number may be a native pointer, or an offset that every process prints.
    is_real = any(id(part) in addresses for part in _walk.reachable(value, text))
    return _address_flaw(value, is_certain=is_real)


def find_omission(
    printout: Printout, known_parts: Collection[int] = (), known_masks: Collection[str] = ()
) -> Flaw | None:
    """Return a flaw if the text omits something that distinguishes the value from others.

    The caller has read the parts with the known IDs, and the fields behind the known masks.
    """
    value, text = printout.value, printout.text
    has_mask = _marks.has_mask(text)
    parts = [part for part in printout.parts if id(part) not in known_parts]
    parts += _wrapped_requests(printout)
    for part in parts:
        if _certainly_omits(part, printout, has_mask):
            return _omission_flaw(value, is_certain=True)
    if has_mask and _has_computed_mask(value, text, known_masks):
        return _omission_flaw(value, is_certain=False)
    if has_mask and any(_masks_password(part, printout) for part in parts):
        return _omission_flaw(value, is_certain=False)
    for part in parts:
        if _may_omit(part, printout) or (has_mask and _masks_itself(part, printout, known_masks)):
            return _omission_flaw(value, is_certain=False)
    return None


def is_secret(printout: Printout) -> bool:
    """Report whether the value, or the target of this proxy, is itself a masked secret.

    A secret that prints other words may print a reference, which identifies it.
    """
    text = printout.text
    has_words = any(map(str.isalnum, text))
    if has_words and not _marks.has_mask(text):
        return False
    cls = printout.value.__class__
    return any(type(part) is cls and _is_masked_secret(part, printout) for part in printout.parts)


def _address_flaw(value: object, is_certain: bool) -> Flaw:
    problem = "has no stable text" if is_certain else "may have no stable text"
    remedy = "use an attribute, as in {order.id}"
    return Flaw(f"a {value.__class__.__name__} {problem} for a lock name: {remedy}", is_certain)


def _omission_flaw(value: object, is_certain: bool) -> Flaw:
    if is_certain:
        problem = "hides its contents when printed, so different values would have the same name"
    else:
        problem = "may hide its contents when printed, so different values could have the same name"
    remedy = "use an attribute, as in {user.id}, or pass a hash of a secret"
    return Flaw(f"a {value.__class__.__name__} {problem}: {remedy}", is_certain)


def _has_address_of_part(printout: Printout) -> bool:
    """Report whether the text has the address of a part or of its attribute, in any notation."""
    text = printout.text
    numbers = list(_marks.HEXADECIMAL.finditer(text))
    if not numbers:
        return False
    attributes = itertools.chain.from_iterable(map(_walk.referents, printout.parts))
    classes = {id(part): type(part) for part in itertools.chain(printout.parts, attributes)}
    for number in numbers:
        cls = classes.get(int(number["digits"], 16))
        if cls is None or cls in SCALARS:
            continue
        # A string can describe an object that is gone, and whose address a part has reused.
        before = text[max(number.start() - _marks.MAX_LABEL, 0) : number.start()]
        describes_other_class = number["at"] and cls.__name__ not in before.rpartition("<")[2]
        if not describes_other_class:
            return True
    return False


def _wrapped_requests(printout: Printout) -> list[Any]:
    """Return the requests that the parts lack, because a wrapper does not print its own name."""
    value, text = printout.value, printout.text
    if not _marks.has_request(text) or any(kind_of(part).is_request for part in printout.parts):
        return []
    return [part for part in _walk.reachable(value, text) if kind_of(part).is_request]


def _certainly_omits(part: Any, printout: Printout, has_mask: bool) -> bool:
    kind = kind_of(part)
    if kind.has_secret:
        return _is_masked_secret(part, printout)
    if kind.is_request and _is_summarized_request(part, printout):
        # One that a server has received omits its user. A URL may identify one that is sent.
        lacks_url = "://" not in printout.text
        return _is_received(part) or (lacks_url and _has_any(part, _COOKIE_READERS))
    if kind.hidden_fields and part is printout.value and printout.may_list_fields(part):
        with suppress(Exception):  # its own method has printed it
            return any(printer(part) == printout.text for printer in kind.record_printers)
    if not has_mask:
        return False
    is_masked_url = part is printout.value and _masks_password(part, printout)
    return is_masked_url or _is_masked_secret(part, printout)


def _may_omit(part: Any, printout: Printout) -> bool:
    kind = kind_of(part)
    if kind.is_array:
        return _is_abbreviated_array(part, printout)
    if kind.is_request and _is_summarized_request(part, printout):
        return True
    has_hidden_field = bool(kind.hidden_fields) or _has_omitted_attrs_field(part)
    if not (has_hidden_field and printout.may_list_fields(part)):
        return False
    is_generated = any(map(printout.shows, printout.pieces(part, kind.record_printers)))
    return is_generated or _imitates_record(part, printout)


def _is_masked_secret(part: Any, printout: Printout) -> bool:
    if not kind_of(part).has_secret:
        return _prints_only_a_mask(part, printout)
    for piece in printout.pieces(part):
        try:
            secret = part.get_secret_value()
        except TypeError:  # it needs arguments, so the part is a client of a store of secrets
            return False
        is_text = isinstance(secret, (str, bytes))
        is_visible = is_text and secret in ("", b"", piece)  # an empty secret is not masked
        if not is_visible and printout.shows(piece):
            return True
    return False


def _prints_only_a_mask(part: object, printout: Printout) -> bool:
    """Report whether the part is printed like Secret('***'). Rating(***) may not be a secret."""
    name = type(part).__name__
    if "Secret" not in name:
        return False
    remainders = (piece.replace(name, "") for piece in _masked_pieces(part, printout))
    return any(not any(map(str.isalnum, remainder)) for remainder in remainders)


def _masks_password(part: Any, printout: Printout) -> bool:
    """Report whether the part is a URL that is printed with a mask in place of its password."""
    if not (defines(type(part), "password") and printout.contains("://")):
        return False
    masks = filter(None, map(_marks.password_mask, printout.pieces(part)))
    return any(part.password not in (None, "", mask) for mask in masks)


def _is_summarized_request(part: Any, printout: Printout) -> bool:
    """Report whether the text has an HTTP request without its headers, as in <Request GET />."""
    if kind_of(part).is_row:  # a request that was stored has a key
        return False
    for piece in printout.pieces(part, [repr]):
        with suppress(Exception):  # it is another kind of request
            is_http = (part.method or "") in piece and _has_any(part, ["headers"])
            is_summary = piece.startswith("<") or ("headers" not in piece and _is_received(part))
            return is_http and is_summary and printout.shows(piece)
    return False


def _is_received(request: object) -> bool:
    """Report whether a server has received the request from a user."""
    return _has_any(request, _COOKIE_READERS) and _has_any(request, _CLIENT_ADDRESSES)


def _has_any(part: object, attributes: Collection[str]) -> bool:
    """Report whether the part has one of the attributes, without running its own properties."""
    return any(defines(type(part), name) or hasattr(part, name) for name in attributes)


def _is_abbreviated_array(array: object, printout: Printout) -> bool:
    if not any(map(printout.contains, _arrays.ELLIPSES)):
        return False
    piece = next(printout.pieces(array), "")
    return _arrays.is_abbreviated(piece, _walk.strings(array, piece)) and printout.shows(piece)


def _has_omitted_attrs_field(part: object) -> bool:
    """A field with the default repr, such as a connection, does not distinguish records."""
    omitted = [getattr(part, f.name, None) for f in kind_of(part).hidden_attrs if not f.repr]
    return not all(kind_of(each).has_default_repr for each in omitted)


def _imitates_record(part: object, printout: Printout) -> bool:
    """Report whether the part's own method lists the same fields as a generated one would."""
    kind = kind_of(part)
    has_field_names = all(printout.shows(f"{name}=") for name in kind.shown_fields)
    if not (kind.shown_fields and has_field_names):
        return False
    for piece in printout.pieces(part):
        lists_shown = all(f"{name}=" in piece for name in kind.shown_fields)
        lists_hidden = any(f"{name}=" in piece for name in kind.hidden_fields)
        if lists_shown and not lists_hidden:
            return True
    return False


def _masks_itself(part: object, printout: Printout, known_masks: Collection[str]) -> bool:
    """Report whether a part prints a mask, although a string elsewhere in the value has one too."""
    is_checked = part is printout.value
    prints_only_parts = type(part).__module__ == "builtins" or kind_of(part).record_printers
    if is_checked or prints_only_parts or not printout.contains(type(part).__name__):
        return False
    return any(_masked_pieces(part, printout, known_masks, printers=[repr]))


def _masked_pieces(
    part: object,
    printout: Printout,
    known_masks: Collection[str] = (),
    printers: Collection[Any] = (repr, str),
) -> Iterator[str]:
    for piece in printout.pieces(part, printers):
        if _has_computed_mask(part, piece, known_masks) and printout.shows(piece):
            yield piece


def _has_computed_mask(value: object, text: str, known_masks: Collection[str]) -> bool:
    strings = itertools.chain(known_masks, _walk.strings(value, text))
    return _marks.has_unexplained_mask(text, strings)
