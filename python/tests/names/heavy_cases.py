"""The cases that are large, or need the libraries in requirements.txt."""

import collections
import contextvars
import types

import arrow
import attrs
import bson
import flask
import flask_login
import frozendict
import numpy
import pandas
import pint
import pydantic
import requests
import sqlalchemy
import werkzeug.datastructures
import werkzeug.local
import yarl
from values import COMMON_WRAPPERS, LEAVES, Box, Cases, Model, Plain, cluster, printing, typed

CASES = Cases()
case = CASES.add

# Large values
BIG = list(range(1_000_000))
TREE = [[[[i] for i in range(60)] for _ in range(60)] for _ in range(60)]
case("10,000 typed strings", lambda n: [f"<a at 0x7f3a2c{i:06x}> *** {n}" for i in range(10_000)])
case("5,000 sets", lambda n: [{f"a{i}", f"b{n}"} for i in range(5000)])
case("10,000 records", lambda n: [Box(f"*** {i + n}") for i in range(10_000)])
case("own repr, unprinted list", lambda n: printing(lambda s: f"{{{s.id}}}", id=n, rows=BIG))
case("own repr, unprinted JSON", lambda n: printing(lambda s: f"{s.id}", id=n, data=TREE))
case("5,000 linked records", lambda n: cluster(n, 5000))
case(
    "own repr, typed text behind unprinted JSON",
    lambda n: printing(lambda s: s.a[0][0][0], data=TREE, a=[[[typed(n)]]]),
)


# attrs and containers
@attrs.define
class Record:
    item: object


@attrs.define
class Key:
    omitted: object = attrs.field(repr=False, default=None)
    masked: object = attrs.field(repr=lambda _: "***", default=None)


@attrs.define
class Job:
    id: int
    hidden: object = attrs.field(repr=False)


case("attrs masked field", lambda n: Key(masked=n))
case("attrs hidden field", lambda n: Job(1, n))
case("attrs hidden secret", lambda n: Job(1, pydantic.SecretStr(f"k{n}")))
case("attrs hidden connection", lambda n: Job(n, object()))

current = contextvars.ContextVar("current")


def local(value):
    current.set(value)
    return werkzeug.local.LocalProxy(current)


def vector(n):
    return numpy.eye(1, 1536, 700 + n)[0]


wrappers = {
    "dataclass": Box,
    "pydantic model": lambda v: Model(item=v),
    "MappingProxyType": lambda v: types.MappingProxyType({"k": v}),
    "UserDict": lambda v: collections.UserDict(k=v),
    "attrs record": Record,
    "frozendict": lambda v: frozendict.frozendict(k=v),
    "ImmutableMultiDict": lambda v: werkzeug.datastructures.ImmutableMultiDict({"k": [v]}),
    "LocalProxy": local,
}
CASES.nest(wrappers, LEAVES)
CASES.nest(COMMON_WRAPPERS | wrappers, {"long array": vector})

# Flask, requests and small value types
app = flask.Flask("corpus")
flask_login.LoginManager(app).request_loader(lambda request: request.environ["user"])


class User(flask_login.UserMixin, Plain):
    pass


class NamedUser(User):
    def __repr__(self):
        return f"<User {self.id}>"


def in_request(user, value):
    app.app_context().push()
    app.test_request_context("/a", environ_base={"user": user}).push()
    return value


case("current_user", lambda n: in_request(User(n), flask_login.current_user))
case("current_user in a dict", lambda n: in_request(User(n), {"u": flask_login.current_user}))
case("current_user with a repr", lambda n: in_request(NamedUser(n), flask_login.current_user))
case("Flask request", lambda n: in_request(User(n), flask.request))
case("Flask request in a dataclass", lambda n: in_request(User(n), Box(flask.request)))
case("werkzeug Headers", lambda n: [werkzeug.datastructures.Headers({"q": typed(n)})])
case("requests.Request", lambda n: requests.Request("GET", f"http://example.invalid/{n}"))
case("requests.PreparedRequest", lambda n: CASES["requests.Request"][0](n).prepare())
case("requests CaseInsensitiveDict", lambda n: requests.structures.CaseInsensitiveDict(q=typed(n)))
case("SQLAlchemy URL with a password", lambda n: sqlalchemy.make_url(f"x://ann:k{n}@db"))
case("SQLAlchemy URL with a password, unique", lambda n: sqlalchemy.make_url(f"x://ann:k@db{n}"))
case("ObjectId", lambda n: bson.ObjectId(f"{n:024x}"))
case("bson SON", lambda n: bson.SON(q=typed(n), id=bson.Int64(n)))
case("yarl URL", lambda n: yarl.URL(f"x:a?q=***&n={n}"))
case("yarl URL with a password", lambda n: [yarl.URL(f"x://ann:k{n}@example.invalid")])
case("arrow", lambda n: [arrow.Arrow(2026, 1, n)])

# Arrays
units = pint.UnitRegistry()


def orders(n, rows=100):
    frame = pandas.DataFrame({"id": range(2**60, 2**60 + rows), "price": 0.5})
    frame.loc[50, "id"] += n
    return frame


def middle(n, each, other):
    return [each] * 50 + [other(n)] + [each] * 50


case("numpy scalar", lambda n: numpy.float32(n / 3))
case("numpy short array", lambda n: numpy.arange(n + 1))
case("numpy ninth digit", lambda n: numpy.array([0.1 + n * 1e-12]))
case("numpy long array", vector)
case("numpy long array, unique start", lambda n: numpy.arange(n, 2000))
case(
    "numpy in two layouts",
    lambda n: vector(n).reshape(2, -1),
    lambda n: numpy.asfortranarray(vector(n).reshape(2, -1)),
)
case(
    "numpy 2,000,000 floats",
    lambda n: numpy.eye(1, 2_000_000, 700 + n)[0] + numpy.linspace(0, 1, 2_000_000),
)
case("numpy typed text", lambda n: numpy.array([typed(n)]))
case("numpy masked array", lambda n: numpy.ma.masked_equal(vector(n), 1))
case("numpy objects", lambda n: numpy.array([Plain(n)]))
case("numpy 2,000 scalars in a list", lambda n: list(numpy.arange(2000.0) + n))
case("pandas Timestamp", lambda n: pandas.Timestamp(2026, 1, n))
case("pandas short frame", lambda n: pandas.DataFrame({"a": [n]}))
case("pandas typed text", lambda n: pandas.DataFrame({"a": [typed(n)]}))
case("pandas typed text, cut", lambda n: pandas.Series(["x" * 40 + f" <a at 0x1f2e3d> *** {n}"]))
case("pandas 64-bit IDs", orders)
case("pandas 20,000 rows", lambda n: orders(n, 20_000))
case("pandas 2,000 rows, 40 columns", lambda n: pandas.DataFrame(numpy.eye(2000, 40, -500 - n)))
case(
    "pandas nullable IDs",
    lambda n: pandas.Series(middle(n, None, lambda n: 2**60 + n), dtype="Int64"),
)
case("pandas vectors in cells", lambda n: pandas.DataFrame({"v": [vector(n)]}))
case("pandas secrets in cells", lambda n: pandas.Series([pydantic.SecretStr(f"k{n}")]))
case("pandas labels", lambda n: pandas.Series(0, index=middle(n, "a", str)))
case("pandas column names", lambda n: pandas.DataFrame([[0] * 101], columns=middle(n, "a", str)))
case(
    "pandas Categorical",
    lambda n: pandas.Categorical([*middle(n, "a", lambda n: "ab"[n - 1]), "b"]),
)
case("pandas typed name", lambda n: pandas.Series([n], name="hotel *** ..."))
case(
    "pandas typed labels",
    lambda n: pandas.DataFrame({"more...": [n]}, index=pandas.Index(["a"], name="[hidden]")),
)
case("pint scalar", lambda n: n * units.kg)
case("pint long array", lambda n: vector(n) * units.kg)
case("numpy typed ellipsis", lambda n: numpy.array(["wait...", "wait...", str(n)]))
case("numpy long double", lambda n: numpy.longdouble(n))
