-- Locks and reads the row of name $1. The server disconnects a client that stalls with the row locked.
-- The clock is read after the lock is acquired, because a WITH query that locks rows or calls
-- set_config is always materialized.
WITH mine AS (
    SELECT l.at, l.last, l.queue, l.xmin::text AS writer FROM {table} AS l WHERE l.name = $1 FOR NO KEY UPDATE
), locked AS (
    SELECT count(*), set_config('idle_in_transaction_session_timeout', '2s', true) FROM mine
)
SELECT $1::text, coalesce(mine.at, 0), coalesce(mine.last, 0), coalesce(mine.queue, ''), coalesce(mine.writer, ''), {server}
FROM locked LEFT JOIN mine ON true
