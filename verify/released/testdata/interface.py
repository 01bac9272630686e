"""Print the package's public names, with their members and parameters, one on each line."""

import inspect
import typing

import redlatch
import redlatch.redis_py
import redlatch.testing


def describe(path, value):
    print(path)
    if inspect.isroutine(value):
        describe_parameters(path, value)
    if not inspect.isclass(value):
        return
    for base in value.__mro__[1:]:
        if base.__module__ == "builtins" or base.__name__ in redlatch.__all__:
            print(f"{path}, subclass of {base.__name__}")
    for name, member in inspect.getmembers(value):
        owners = [base for base in value.__mro__ if name in vars(base)]
        is_ours = bool(owners) and owners[0].__module__.startswith("redlatch")
        if is_ours and not name.startswith("_"):
            describe(f"{path}.{name}", member)


def describe_parameters(path, function):
    for position, parameter in enumerate(inspect.signature(function).parameters.values()):
        if parameter.kind in (parameter.POSITIONAL_ONLY, parameter.POSITIONAL_OR_KEYWORD):
            print(f"{path}, parameter {position}")
        if parameter.kind in (parameter.KEYWORD_ONLY, parameter.POSITIONAL_OR_KEYWORD):
            print(f"{path}, parameter {parameter.name}")
        if typing.get_origin(parameter.annotation) is typing.Unpack:
            [options] = typing.get_args(parameter.annotation)
            for name in options.__annotations__:
                print(f"{path}, parameter {name}")


for module in redlatch, redlatch.redis_py, redlatch.testing:
    for name in module.__all__:
        describe(f"{module.__name__}.{name}", getattr(module, name))
