"""Uses all that the Python package gained in ba623f34. Do not change it.

Its argument is the URL of an empty Redis server.
"""

import sys

import redlatch

URL = sys.argv[1]


def url_of_django_environ():
    cache_url = URL + "?client_class=django_redis.client.DefaultClient"
    client, observer = redlatch.Client(cache_url), redlatch.Client(URL)
    with client, observer, client.lock("report"):
        assert observer.who("report").holders


if __name__ == "__main__":
    url_of_django_environ()
    print("finished")
