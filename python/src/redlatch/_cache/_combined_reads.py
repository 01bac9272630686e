"""Decides whether a cache can read an entry's version and value in one request.

A cache only promises get and set. A subclass, a wrapper or a mock can change what get does, for
example by adding a prefix, and still offer an mget that does not. So only known classes qualify.
"""

_MODULES = {
    "django.core.cache.backends.redis",
    "django_redis.cache",
    "django_redis.client.default",
    "django_redis.client.sentinel",
    "redis.asyncio.client",
    "redis.client",
    "valkey.asyncio.client",
    "valkey.client",
}
_REJECTIONS = "ResponseError", "RedisClusterException"

# This has classes instead of clients, because Django can create a client for each request.
_rejected: set[type] = set()


def are_supported(cache: object, get: object) -> bool:
    """Report whether get is the unchanged method of a client that can combine reads."""
    client = getattr(get, "__self__", None)
    hides_rejections = getattr(client, "_ignore_exceptions", False)  # an option of django-redis
    inner_class = getattr(client, "_client_cls", type(client))  # its option CLIENT_CLASS
    is_known = type(client).__module__ in _MODULES and inner_class.__module__ in _MODULES
    methods = get, getattr(client, "get", None)  # Django's aget calls get
    # Unlike __module__, the globals are not copied by functools.wraps.
    origins = (getattr(method, "__globals__", {}).get("__name__", "") for method in methods)
    library = type(client).__module__.partition(".")[0]
    is_patched = any(origin.partition(".")[0] != library for origin in origins)
    wrapper_has_mget = cache is not client and hasattr(type(cache), "mget")
    is_unchanged = is_known and not is_patched and not wrapper_has_mget
    return is_unchanged and not hides_rejections and type(client) not in _rejected


def stop_if_rejected(get: object, error: Exception) -> bool:
    """Report whether the server has rejected a combined read, and if so, stop combining.

    A user may lack the permission, and a sharded server may require all keys to be in one slot.
    """
    is_rejection = any(kind.__name__ in _REJECTIONS for kind in type(error).__mro__)
    if is_rejection:
        _rejected.add(type(getattr(get, "__self__", None)))
    return is_rejection
