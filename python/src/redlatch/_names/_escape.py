"""Turns text into a part of a lock name, exactly as Go's redlatch.Escape does."""

import binascii

_MAX_LENGTH = 64
_LEADING = frozenset(b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789")
_PLAIN = _LEADING | frozenset(b"-_.")


def escape(text: str | bytes) -> str:
    """Turn any text, such as a URL or a path, into one segment of a lock name.

    ```python
    with redlatch.lock("pages/" + redlatch.escape("/shop?page=2")) as held:
        print(held.name)  # prints: pages/%2Fshop%3Fpage%3D2
    ```

    Args:
        text (str | bytes): Any text, of any length. Required.

    Returns:
        At most 64 characters. Different texts give different segments. Long text is cut and ends
        with its SHA-256 hash.

    In the name of a decorator, write `"pages/{url:escape}"` instead.
    """
    if not isinstance(text, (str, bytes)):
        raise TypeError(f"text must be a str or bytes, not {type(text).__name__}")
    data = text.encode(errors="surrogatepass") if isinstance(text, str) else text
    escaped = "".join(
        chr(byte) if byte in (_PLAIN if i else _LEADING) else f"%{byte:02X}"
        for i, byte in enumerate(data[: _MAX_LENGTH + 1])
    )
    if len(escaped) <= _MAX_LENGTH:
        return escaped or "%"

    import hashlib

    digest = binascii.b2a_base64(hashlib.sha256(data).digest(), newline=False)
    suffix = "~" + digest.decode().rstrip("=").replace("+", "-").replace("/", "_")
    return escaped[: _MAX_LENGTH - len(suffix)] + suffix
