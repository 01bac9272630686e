"""Shows how three schedulers run a job once a day and all receive its result."""

from concurrent.futures import ThreadPoolExecutor

import redlatch


@redlatch.once("examples/report", per="day", wait=3600)
def write_report() -> str:
    print("writing the report")
    return "1200 rows"


def nightly() -> str:
    """Write the report unless it has succeeded today. If the run fails, a waiter takes over."""
    try:
        return write_report()
    except redlatch.AlreadyDone as done:
        return done.result


def main() -> None:
    with ThreadPoolExecutor() as schedulers:
        runs = [schedulers.submit(nightly) for _ in range(3)]
    for run in runs:
        print("result:", run.result())


if __name__ == "__main__":
    main()
