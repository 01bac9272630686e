"""Caches a list of pydantic models for each search text, in FastAPI.

It needs fastapi, uvicorn and redis. The locks and the cache are on separate servers:

    REDLATCH_URL=redis://redis-1 CACHE_URL=redis://redis-2 uvicorn search:app --workers 4
"""

import os

import redis.asyncio
from fastapi import FastAPI
from pydantic import BaseModel, TypeAdapter

import redlatch


class Product(BaseModel):
    title: str
    cents: int


app = FastAPI()
cache = redis.asyncio.Redis.from_url(os.environ["CACHE_URL"])


@redlatch.cached("search/{text}", keep=60, cache=cache, serializer=TypeAdapter(list[Product]))
async def find_products(text: str) -> list[Product]:
    return [Product(title=text, cents=995)]  # your query


@app.get("/search")
async def search(text: str = "") -> list[Product]:
    return await find_products(text)


@app.delete("/search")
async def forget_search(text: str = "") -> None:
    await find_products.forget_async(text)
