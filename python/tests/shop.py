"""The application that the recipes in docs/python.md import. It keeps its data in files."""

import asyncio
import time
from pathlib import Path


def migrate():
    Path("migrated").touch()


def send_report():
    with open("reports", "a") as reports:
        reports.write("sent\n")


def fences(order_id):
    """Return the fences of an order's updates, oldest first."""
    path = Path(f"order-{order_id}")
    return [int(fence) for fence in path.read_text().split()] if path.exists() else []


def update_order(order_id, fence):
    """Read, pause and write, so that overlapping calls lose an update."""
    earlier = fences(order_id)
    time.sleep(0.002)
    Path(f"order-{order_id}").write_text(" ".join(map(str, [*earlier, fence])))


async def update_order_async(order_id, fence):
    await asyncio.to_thread(update_order, order_id, fence)


def assert_serialized(order_id, updates):
    """Check that no update was lost and that the fences increased."""
    found = fences(order_id)
    assert len(found) == updates, f"{len(found)} of {updates} updates were stored"
    assert found == sorted(set(found)), f"fences did not increase: {found}"
