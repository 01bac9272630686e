"""Decides whether a cache can combine several calls of get and set in one request.

A cache only promises get and set. A subclass, a wrapper or a mock can change what get does, for
example by adding a prefix, and still offer an mget that does not. So only known classes qualify.
"""

from typing import Any

_REDIS_MODULES = {"redis.asyncio.client", "redis.client", "valkey.asyncio.client", "valkey.client"}
_MODULES = {
    *_REDIS_MODULES,
    "django.core.cache.backends.memcached",
    "django.core.cache.backends.redis",
    "django_redis.cache",
    "django_redis.client.default",
    "django_redis.client.sentinel",
}
_REJECTIONS = "ResponseError", "RedisClusterException"

# This has classes instead of clients, because Django can create a client for each request.
_rejected: set[type] = set()


def can_read_many(cache: object, get: object) -> bool:
    """Report whether get is the unchanged method of a client that can combine reads."""
    client = getattr(get, "__self__", None)
    kind = type(client)
    inner_class = getattr(client, "_client_cls", kind)  # the option CLIENT_CLASS of django-redis
    is_known = kind.__module__ in _MODULES and inner_class.__module__ in _MODULES
    hides_rejections = getattr(client, "_ignore_exceptions", False)  # also one of its options
    wrapper_has_mget = cache is not client and hasattr(type(cache), "mget")
    if not is_known or hides_rejections or wrapper_has_mget or kind in _rejected:
        return False
    return not _is_patched(client, get, getattr(client, "get", None))  # Django's aget calls get


def stop_if_rejected(get: object, error: Exception) -> bool:
    """Report whether the server has rejected a combined read, and if so, stop combining.

    A user may lack the permission, and a sharded server may require all keys to be in one slot.
    """
    is_rejection = any(kind.__name__ in _REJECTIONS for kind in type(error).__mro__)
    if is_rejection:
        _rejected.add(type(getattr(get, "__self__", None)))
    return is_rejection


def new_pipeline(get: object, set_: object) -> Any:
    """Return a pipeline if both are the unchanged methods of a Redis client, or else None."""
    client = getattr(get, "__self__", None)
    is_same_client = getattr(set_, "__self__", None) is client
    if client is None or not is_same_client or type(client).__module__ not in _REDIS_MODULES:
        return None
    has_own_connection = client.connection is not None  # a pipeline would take another
    if has_own_connection or _is_patched(client, get, set_, client.execute_command):
        return None
    return client.pipeline(transaction=False)


def _is_patched(client: object, *methods: object) -> bool:
    """Report whether one of the methods comes from another library than the client."""
    library = type(client).__module__.partition(".")[0] + "."
    for method in methods:
        # Unlike __module__, the globals are not copied by functools.wraps.
        origin = getattr(method, "__globals__", {}).get("__name__", "")
        if not origin.startswith(library):
            return True
    return False
