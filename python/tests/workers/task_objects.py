"""Checks both orders of decorators with the frameworks in its arguments, and prints each name."""

import importlib
import sys

import redlatch

DECORATORS = [
    lambda: redlatch.lock("x"),
    lambda: redlatch.lock_all(["x", "y"]),
    lambda: redlatch.once("x", every=60),
    lambda: redlatch.cached("x", keep=60),
]


def task_decorators(framework):
    module = importlib.import_module(framework)
    match framework:
        case "airflow":
            from airflow.sdk import task

            return [task, task.bash]
        case "celery":
            return [module.Celery().task, module.shared_task]
        case "dagster":
            return [module.op, module.asset]
        case "dask":
            return [module.delayed]
        case "dramatiq":
            from dramatiq.brokers.stub import StubBroker

            return [lambda function: module.actor(function, broker=StubBroker())]
        case "huey":
            return [lambda function: module.MemoryHuey().task()(function)]
        case "prefect":
            return [module.task, module.flow]
        case "ray":
            return [module.remote]
        case "taskiq":
            return [module.InMemoryBroker().task]
    raise ValueError(framework)


def error_of(*decorators):
    """Apply decorators to a new function, and return the message of a TypeError, or ""."""

    def work():
        pass

    try:
        for decorator in reversed(decorators):
            work = decorator(work)
    except TypeError as error:
        return str(error)
    return ""


for framework in sys.argv[1:]:
    for task in task_decorators(framework):
        for decorator in DECORATORS:
            message = error_of(decorator(), task)
            assert message.startswith(framework) and "directly above def" in message, message
            assert error_of(task, decorator()) == ""
    if framework == "dask":
        from dask.utils import Dispatch

        assert error_of(redlatch.lock("x"), lambda _: Dispatch()) == ""
    print(framework)
