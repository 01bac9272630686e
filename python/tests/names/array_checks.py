"""Checks which arrays a cached call prints and reads. It needs NumPy and pandas."""

import itertools
import sys

import numpy
import pandas
from measure import Cache

import redlatch

MAX_COST = 5  # of a hit, relative to one without an array

loads = itertools.count()
function = redlatch.cached("x/{a}", keep=3600, cache=Cache())(lambda a: next(loads))


class Catalog:
    def __init__(self, data):
        self.data = data

    def __repr__(self):
        return "Catalog()"


def calls_in_a_hit(value):
    function(value)
    calls = itertools.count()
    sys.setprofile(lambda *_: next(calls))
    function(value)
    sys.setprofile(None)
    return next(calls)


def assert_apart(make):
    first, second = [make(1 + 1e-11)], [make(1 + 2e-11)]
    assert str(first) == str(second)
    assert function(first) == function(first) != function(second), first


vector = numpy.arange(900) / 7
for unprinted in vector, pandas.Series(vector), pandas.DataFrame(vector.reshape(-1, 15)):
    cost = calls_in_a_hit(Catalog(unprinted)) / calls_in_a_hit(Catalog(None))
    assert cost < MAX_COST, (type(unprinted), cost)

assert_apart(lambda number: numpy.full(3, number))
assert_apart(lambda number: numpy.full(5000, number))
assert_apart(lambda number: pandas.DataFrame([number]))
assert_apart(lambda number: pandas.Series([number]))
assert_apart(lambda number: pandas.Series([]).rename_axis(number))

# An application can replace the text of arrays with a summary.
numpy.set_printoptions(override_repr=lambda array: "summary")
assert_apart(lambda number: numpy.full(5000, number))
pandas.DataFrame.__repr__ = lambda table: "summary"
assert_apart(lambda number: pandas.DataFrame([number]))
