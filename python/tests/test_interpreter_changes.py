"""The package on a Python whose private names have changed."""

import subprocess
import sys

WITHOUT_PRIVATE_FUNCTOOLS = """
import functools, types
original = dict(vars(functools))
for name in "lru_cache", "cache":  # the public functions keep working
    function = original[name]
    copy = types.FunctionType(function.__code__, original, name, function.__defaults__)
    original[name] = vars(functools)[name] = copy
del functools._CacheInfo, functools._lru_cache_wrapper

import redlatch
with redlatch.lock("x"), redlatch.mutex("y"):
    pass
"""


def stderr_of(*args):
    result = subprocess.run([sys.executable, *args], capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stderr
    return result.stderr


def test_locks_need_no_private_name_of_functools():
    assert stderr_of("-c", WITHOUT_PRIVATE_FUNCTOOLS) == ""
