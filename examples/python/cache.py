"""Shows how a hundred concurrent cache misses cause a single database query."""

import asyncio

import redlatch


async def main() -> None:
    queries = 0

    async def query() -> str:
        nonlocal queries
        queries += 1
        await asyncio.sleep(0.1)
        return "tea, coffee, cocoa"

    async def request() -> str:
        # The lock store keeps a short text. For any other value, pass cache=.
        return await redlatch.fill_async("examples/bestsellers", query, keep=300)

    values = await asyncio.gather(*(request() for _ in range(100)))
    print(f"requests: {len(values)}, queries: {queries}, value: {values[0]}")


if __name__ == "__main__":
    asyncio.run(main())
