"""The limits of names, and the names that templates build, without an agent."""

import pytest

import redlatch
from redlatch._names._template import Template


@pytest.mark.parametrize("name", ["/a", "a/", " a", "a ", "a//b", "a\x7f", "a" * 201], ids=ascii)
def test_name_outside_the_rules_is_rejected(name):
    for create in redlatch.lock, lambda slot: redlatch.once("x", slot=slot, keep=3600):
        with pytest.raises(ValueError):
            create(name)


@pytest.mark.parametrize("name", ["a/b", "a b", "a" * 200], ids=ascii)
def test_name_within_the_rules_is_accepted(name):
    assert repr(name) in repr(redlatch.lock(name))


def test_escape_keeps_different_texts_apart():
    texts = ["", "%", ".", "..", "a/b", "a%2Fb", "a" * 64, "a" * 65, "a" * 65 + "b", "/" * 22]
    segments = {redlatch.escape(text) for text in texts}
    assert len(segments) == len(texts)
    assert all(0 < len(segment) <= 64 and segment[0] != "." for segment in segments)
    assert "a" * 64 in segments


def name_of(function, *args, partial=False, **kwargs):
    template = Template("{a}/{b}", function)
    return template.join(template.fill(args, kwargs, partial))


def test_name_does_not_depend_on_how_arguments_are_passed():
    def function(a, b=2):
        pass

    names = {
        name_of(function, 1),
        name_of(function, 1, 2),
        name_of(function, b=2, a=1),
        name_of(function, 1, partial=True),
    }
    assert names == {"1/2"}


def test_name_uses_variable_arguments_as_a_tuple():
    assert name_of(lambda a, *b: None, 1, 2) == "1/(2,)"


def test_call_that_does_not_fit_the_signature_has_no_name():
    with pytest.raises(TypeError):
        name_of(lambda a, b: None, 1, 2, b=3)
    with pytest.raises(TypeError, match="needs the argument b"):
        name_of(lambda a, b: None, 1, partial=True)
