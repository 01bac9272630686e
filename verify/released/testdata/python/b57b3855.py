"""Uses all that the Python package gained in b57b3855. Do not change it.

Its argument is the URL of an empty Redis server.
"""

import sys

import redlatch

URL = sys.argv[1]


def reentry_in_lock_all():
    with redlatch.Client(URL) as client, client.lock_all(["accounts/1", "accounts/2"]):
        held = client.acquire("accounts/2", reentrant=True)
        assert held.name == "accounts/2"
        assert held.fence == client.who("accounts/2").holders[0].fence
        held.release()


if __name__ == "__main__":
    reentry_in_lock_all()
    print("finished")
