"""Names the cache entry of a call, and identifies the call among those that print the same name.

Every entry has the label of the call that loaded it. Go, fill and earlier releases neither write
nor check labels, so an ambiguous call keeps its value where they do not read.
"""

from collections.abc import Mapping

from .. import _validate
from .._names._checks import Flaw
from .._names._kinds import SCALARS
from .._names._template import ESCAPE, Field, Template
from . import _unprinted
from ._call_identity import Call, digest, hashed, is_hashed

_LABEL_DIGITS = 16


def identify(
    template: Template,
    args: tuple[object, ...],
    kwargs: Mapping[str, object],
    partial: bool = False,
) -> tuple[str, Call | None]:
    """Return a valid name and the call, or no call if its arguments may not identify it.

    partial is for forget. It needs only the arguments that the name uses, and does not warn.
    """
    fields = template.fill(args, kwargs, partial)
    literals, texts, descriptions = template.literals, [], []
    ambiguous = is_doubtful = False
    for field in fields:
        description, doubt = _describe(field)
        texts.append(field.text)
        descriptions.append(description)
        ambiguous = ambiguous or _has_lookalike(field, template)
        if doubt and not partial:
            template.warn_once(field, f"the call is not cached, because {doubt.message}")
            is_doubtful = True
    name = template.join(fields)
    try:
        _validate.name("name", name)
    except ValueError:
        # The empty parts make this the name that v0.6 uses.
        name = hashed(literals[0], *literals, *texts, *[""] * len(texts))
    else:
        ambiguous = (
            ambiguous or is_hashed(name) or any(map(_can_move, texts, literals[1:], texts[1:]))
        )
    if is_doubtful:
        return name, None
    return name, Call(digest(*literals, *texts, *descriptions)[:_LABEL_DIGITS], ambiguous)


def _can_move(before: str, separator: str, after: str) -> bool:
    """Report whether two fields could also be divided at another place."""
    earlier = (before + separator).find(separator) < len(before)
    later = (separator + after).rfind(separator) > 0
    return earlier or later


def _describe(field: Field) -> tuple[str, Flaw | None]:
    """Return what distinguishes the value from others that have the same text, and any doubt."""
    value, doubt = field.value, field.doubt
    contents: list[str] = []
    if field.printout:
        contents, flaws = _unprinted.read(field.printout)
        for flaw in flaws:
            if flaw.is_certain:
                raise TypeError(flaw.message)
            doubt = doubt or flaw
    if issubclass(type(value), str):  # unlike isinstance, this is false for a proxy
        # A subclass can mask its text. A format can pad it, or cut it on purpose.
        is_formatted = field.spec not in ("", ESCAPE)
        characters = str.__str__(value)[: len(field.text) if is_formatted else None]
        return "str " + characters, field.doubt
    if type(value) in SCALARS:
        return type(value).__name__, None
    return f"{value.__class__.__name__}[{', '.join(contents)}]", doubt


def _has_lookalike(field: Field, template: Template) -> bool:
    """Report whether an entry without a label could be that of another value with this text."""
    is_text = isinstance(field.value, (str, bytes))
    if field.spec and field.spec != ESCAPE and isinstance(field.converted, str):
        return True  # it may be padded
    # Of None and "None", or 7 and "7", v0.6 gives that entry to the text only if it is escaped.
    if is_text == (field.spec == ESCAPE):
        return False
    return field.text == "None" or field.path in template.unions
