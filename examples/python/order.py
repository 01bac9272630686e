"""Shows how a lock keeps two concurrent requests from shipping one order twice."""

from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

import redlatch


@dataclass
class Order:
    """An order in memory. Read a database row inside the lock, as docs/python/orms.md shows."""

    id: int
    shipped: bool = False


@redlatch.lock("examples/orders/{order.id}", wait=60)
def ship(order: Order) -> None:
    """Check and update the order under its lock."""
    if order.shipped:
        print("order", order.id, "was already shipped")
        return
    print("shipped order", order.id)
    order.shipped = True


def main() -> None:
    order = Order(42)
    with ThreadPoolExecutor() as requests:
        list(requests.map(ship, [order, order]))  # The customer clicks twice.


if __name__ == "__main__":
    main()
