"""A wallet, a webhook and alerts on FastAPI and SQLAlchemy. A dependency commits after the view."""

import asyncio
from typing import Annotated

import tasks
from fastapi import Depends, FastAPI, HTTPException
from sqlalchemy import create_engine
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column

import redlatch
from shop import DATABASE_URL, call_provider

DAY = 24 * 3600

engine = create_engine(DATABASE_URL.replace("postgresql", "postgresql+psycopg"))
async_engine = create_async_engine(DATABASE_URL.replace("postgresql", "postgresql+asyncpg"))
app = FastAPI()


class Base(DeclarativeBase):
    pass


class Wallet(Base):
    __tablename__ = "wallets"

    id: Mapped[str] = mapped_column(primary_key=True)
    balance: Mapped[int]


class Entry(Base):
    __tablename__ = "entries"

    id: Mapped[int] = mapped_column(primary_key=True)
    kind: Mapped[str]
    key: Mapped[str]


def get_session():
    with Session(engine) as session:
        yield session
        session.commit()


async def get_async_session():
    async with AsyncSession(async_engine) as session:
        yield session
        await session.commit()


SessionDep = Annotated[Session, Depends(get_session)]
AsyncSessionDep = Annotated[AsyncSession, Depends(get_async_session)]


@app.post("/wallets/{wallet_id}/sync")
@redlatch.lock("wallets/{wallet_id}")
def debit(wallet_id: str, key: str, session: SessionDep):
    wallet = session.get_one(Wallet, wallet_id)
    call_provider("debit", key)
    wallet.balance -= 1
    session.add(Entry(kind="debit", key=key))


@app.post("/wallets/{wallet_id}/async")
@redlatch.lock("wallets/{wallet_id}")
async def debit_async(wallet_id: str, key: str, session: AsyncSessionDep):
    wallet = await session.get_one(Wallet, wallet_id)
    await asyncio.to_thread(call_provider, "debit", key)
    wallet.balance -= 1
    session.add(Entry(kind="debit", key=key))


@app.post("/webhooks/{event_id}")
async def receive(event_id: str, session: AsyncSessionDep):
    try:
        async with redlatch.once(f"webhooks/{event_id}", every=4 * DAY):
            await asyncio.to_thread(call_provider, "webhook", event_id)
            session.add(Entry(kind="webhook", key=event_id))
    except redlatch.AlreadyDone:
        pass
    except redlatch.LockHeld:
        raise HTTPException(409, "another delivery is in progress") from None


@app.post("/alerts/{alert_id}")
def notify(alert_id: str, session: SessionDep):
    if redlatch.mark(f"alerts/{alert_id}", every=DAY):
        call_provider("alert", alert_id)
        session.add(Entry(kind="alert", key=alert_id))


@app.post("/tasks/{task_id}")
def queue_invoices(task_id: str):
    tasks.app.send_task("invoices.send_invoices", task_id=task_id)
