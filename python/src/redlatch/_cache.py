"""Reads and writes an entry in the application's cache, in the format of Go's flight.Cached.

A load writes a random version to one key before it starts, and stores that version with its value
in another. The value counts only while the two agree, so an earlier load cannot undo a forget.
"""

import json
import math
import os
from collections.abc import Awaitable, Callable, Coroutine
from contextlib import suppress
from typing import Any, NamedTuple, Protocol

from ._errors import LockLost

_MAX_LOAD = 3600  # seconds; a longer load shortens the lifetime of its value


class Cache(Protocol):
    """The application's cache, such as Django's or a redis-py client."""

    def get(self, key: str, /) -> object:
        """Return the value, or None if the key is absent."""

    def set(self, key: str, value: bytes, seconds: int, /) -> object:
        """Store the value for this long."""


class Stored(NamedTuple):
    """A value and the version of its load."""

    version: str
    value: Any


class Entry:
    """The two keys of a name, which includes its namespace."""

    def __init__(self, cache: Cache, name: str, blocking: bool) -> None:
        self._get, self._set = cache.get, cache.set
        if not blocking:  # Django's cache has both forms
            self._get = getattr(cache, "aget", cache.get)
            self._set = getattr(cache, "aset", cache.set)
        self._blocking = blocking
        self._version_key = f"redlatch:version:{name}"
        self._value_key = f"redlatch:value:{name}"

    async def read(self) -> Stored | None:
        """Return the current value. An entry that is outdated or damaged is a miss."""
        version = await self._read(self._version_key)
        if not version:
            return None
        header, _, data = (await self._read(self._value_key)).partition(b"\n")
        written, _, encoding = header.partition(b" ")
        if written != version:
            return None
        try:
            return Stored(version.decode(), _decode(encoding, data))
        except (ValueError, RecursionError):
            return None

    async def begin(self, keep: float) -> str:
        """Return the version for a load that is about to start."""
        version = os.urandom(16).hex()
        await self._write(self._version_key, version.encode(), keep + _MAX_LOAD)
        return version

    async def store(
        self, version: str, value: object, keep: float, check: Callable[[], Awaitable[None]]
    ) -> Stored:
        """Store a loaded value unless check raises LockLost, and return it as a read would."""
        encoding, data = _encode(value)
        entry = b"%b %b\n%b" % (version.encode(), encoding, data)
        with suppress(LockLost):  # the next holder may have stored a newer value
            await check()
            await self._write(self._value_key, entry, keep)
        return Stored(version, _decode(encoding, data))

    async def forget(self) -> None:
        """Invalidate the value, and that of any load in flight."""
        await self._write(self._version_key, b"none", 1)

    async def _read(self, key: str) -> bytes:
        value = await self._resolve(self._get(key))
        if isinstance(value, str):  # redis-py with decode_responses
            return value.encode(errors="surrogateescape")
        return bytes(value) if isinstance(value, (bytes, bytearray, memoryview)) else b""

    async def _write(self, key: str, data: bytes, seconds: float) -> None:
        await self._resolve(self._set(key, data, math.ceil(seconds)))

    async def _resolve(self, result: object) -> object:
        if not isinstance(result, Awaitable):
            return result
        if not self._blocking:
            return await result
        if isinstance(result, Coroutine):
            result.close()
        raise TypeError("the cache is asynchronous: use fill_async or forget_async")


def _encode(value: object) -> tuple[bytes, bytes]:
    if isinstance(value, str):
        return b"text", value.encode(errors="surrogateescape")
    if isinstance(value, (bytes, bytearray)):
        return b"bytes", bytes(value)
    try:
        return b"json", json.dumps(value, allow_nan=False, separators=(",", ":")).encode()
    except TypeError as error:
        raise TypeError(f"load must return a str, bytes or a JSON value: {error}") from None


def _decode(encoding: bytes, data: bytes) -> object:
    if encoding == b"text":
        return data.decode(errors="surrogateescape")
    if encoding == b"bytes":
        return data
    if encoding == b"json":
        return json.loads(data)
    raise ValueError("unknown encoding")
