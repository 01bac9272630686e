"""The description of a holder or waiter."""

import copy
import pickle
import typing
from concurrent.futures import ThreadPoolExecutor

import pytest

import redlatch
from support import LONG, until

LABELS = {"team": "billing", "fence": "é 1"}

# Holder("ann", "web-1", 7, "report", None, 42, None), as v0.6 pickles it.
RELEASED_PICKLE = (
    b"\x80\x02credlatch._status\nHolder\nq\x00(X\x03\x00\x00\x00annq\x01X\x05\x00\x00\x00web-1q\x02"
    b"K\x07X\x06\x00\x00\x00reportq\x03NK*Ntq\x04\x81q\x05."
)


def test_holders_and_waiters_have_their_labels():
    def wait():
        redlatch.acquire("x", wait=LONG, labels={"team": "search"}).release()

    with ThreadPoolExecutor() as pool, redlatch.Client() as other, other.lock("x", labels=LABELS):
        with pytest.raises(redlatch.LockHeld) as held:
            redlatch.acquire("x", wait=0)
        assert held.value.holder.labels == LABELS
        waiting = pool.submit(wait)
        until(lambda: other.who("x").waiters)
        status = other.who("x")
    waiting.result()
    assert status.holders[0].labels == LABELS
    assert status.waiters[0].labels == {"team": "search"}


@pytest.mark.parametrize("labels", [LABELS, {}], ids=["labels", "none"])
def test_holder_unpacks_as_seven_values_and_can_be_copied(labels):
    with redlatch.Client() as other, other.lock("x", labels=labels, note="backfill"):
        status = redlatch.who("x")
        with pytest.raises(redlatch.LockHeld) as held:
            redlatch.acquire("x", wait=0)
    _owner, _host, _pid, _command, note, _fence, _since = holder = status.holders[0]
    assert note == "backfill"
    copies = [copy.deepcopy(holder), pickle.loads(pickle.dumps(held.value)).holder]
    for protocol in range(pickle.HIGHEST_PROTOCOL + 1):
        copies += pickle.loads(pickle.dumps(status, protocol)).holders
    assert [each.labels for each in copies] == [labels] * len(copies)


def test_holder_without_labels_is_pickled_as_in_earlier_releases():
    holder = pickle.loads(RELEASED_PICKLE)
    assert holder == ("ann", "web-1", 7, "report", None, 42, None)
    assert holder.labels == {}
    assert pickle.dumps(holder, 2) == RELEASED_PICKLE


def test_only_the_fields_of_a_holder_are_annotated():
    """pydantic and cattrs take every annotation for a field."""
    assert tuple(typing.get_type_hints(redlatch.Holder)) == redlatch.Holder._fields
