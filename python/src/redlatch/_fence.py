"""Checks a fence inside a database transaction, as Go's fence.GuardTx and GuardMySQLTx do.

A test keeps these statements equal to those in the directory fence.
"""

from ._sql import Session

# One statement for both PostgreSQL and SQLite, which ignores the lines that begin with a nested
# comment. They close a new table to the roles of Supabase's public API.
FENCE_SCHEMA = """
/* /* */ -- */ DO $$ DECLARE api_role name; BEGIN
/* /* */ -- */ IF EXISTS (SELECT FROM pg_tables WHERE schemaname = current_schema()
/* /* */ -- */     AND tablename = 'redlatch_fences') THEN RETURN; END IF;
CREATE TABLE IF NOT EXISTS redlatch_fences (
    resource text PRIMARY KEY,
    fence    bigint NOT NULL,
    holder   text NOT NULL
);
/* /* */ -- */ FOR api_role IN SELECT rolname FROM pg_roles
/* /* */ -- */     WHERE rolname IN ('anon', 'authenticated') AND rolname <> current_user
/* /* */ -- */ LOOP EXECUTE 'REVOKE ALL ON redlatch_fences FROM ' || api_role; END LOOP;
/* /* */ -- */ END $$;
"""

GUARD = """
INSERT INTO redlatch_fences AS last (resource, fence, holder) VALUES (%s, %s, %s)
ON CONFLICT (resource) DO UPDATE SET fence = excluded.fence, holder = excluded.holder
WHERE last.fence < excluded.fence OR last.fence = excluded.fence AND last.holder = excluded.holder
"""

MYSQL_FENCE_SCHEMA = """
CREATE TABLE IF NOT EXISTS redlatch_fences (
    resource VARBINARY(1024) PRIMARY KEY,
    fence    BIGINT UNSIGNED NOT NULL,
    holder   VARBINARY(16) NOT NULL
) ENGINE = InnoDB ROW_FORMAT = DYNAMIC;
"""

MYSQL_GUARD = """
INSERT INTO redlatch_fences (resource, fence, holder) VALUES (UNHEX(%s), %s, %s)
ON DUPLICATE KEY UPDATE holder = IF(fence < %s, %s, holder), fence = GREATEST(fence, %s)
"""

_MYSQL_RECORDED = """
SELECT 1 FROM redlatch_fences WHERE resource = UNHEX(%s) AND fence = %s AND holder = %s FOR UPDATE
"""

_NO_SUCH_SAVEPOINT = 1305  # MySQL's error number

_AUTOCOMMIT = "the connection is in autocommit mode: begin a transaction first"

# PostgreSQL rejects this statement outside a transaction. GUARD takes the same table lock.
_REQUIRE_TRANSACTION = "LOCK TABLE redlatch_fences IN ROW EXCLUSIVE MODE"


async def admits(session: Session, resource: str, fence: int, digest: str) -> bool:
    """Record the holder as the resource's writer, unless a later holder has written.

    In both cases, the resource's row stays locked until the transaction ends.
    """
    if not fence:
        raise ValueError("the lock has no fence: use a store that issues fences")
    if await session.is_mysql():
        return await _mysql_admits(session, resource, fence, digest)
    admitted = await session.execute(GUARD, resource, fence, digest) == 1
    in_transaction = session.in_transaction()  # a driver may begin one with the first write
    if in_transaction is None:
        await session.execute(_REQUIRE_TRANSACTION)
    elif not in_transaction:
        raise ValueError(_AUTOCOMMIT)
    return admitted


async def _mysql_admits(session: Session, resource: str, fence: int, digest: str) -> bool:
    # Outside a transaction, a savepoint is gone by the next statement.
    await session.execute("SAVEPOINT redlatch_guard")
    try:
        await session.execute("RELEASE SAVEPOINT redlatch_guard")
    except Exception as error:
        cause = getattr(error, "orig", error)  # SQLAlchemy wraps the driver's error
        if _NO_SUCH_SAVEPOINT in (getattr(cause, "errno", None), *cause.args):
            raise ValueError(_AUTOCOMMIT) from error
        raise
    row = (resource.encode().hex(), fence, digest)
    await session.execute(MYSQL_GUARD, *row, fence, digest, fence)
    return await session.count(_MYSQL_RECORDED, *row) == 1
