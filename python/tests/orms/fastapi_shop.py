"""The module shop of the FastAPI recipe in docs/python/orms.md."""

import os
from collections.abc import AsyncIterator
from typing import Annotated

from events import record
from fastapi import Depends
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column

pool = {"pool_size": int(os.environ["POOL_SIZE"]), "max_overflow": 0, "pool_timeout": 300}
engine = create_async_engine(os.environ["ASYNC_DATABASE_URL"], **pool)


class Base(DeclarativeBase):
    pass


class User(Base):
    __tablename__ = "wallets"
    id: Mapped[int] = mapped_column(primary_key=True)
    balance: Mapped[int]


async def open_session() -> AsyncIterator[AsyncSession]:
    async with AsyncSession(engine) as session:
        yield session


async def current_user(session: Annotated[AsyncSession, Depends(open_session)]) -> User:
    user = await session.get_one(User, 1)
    record("loaded")
    return user
