-- Does what join.sql does for each claim in $1, whose names are distinct, and returns those that it
-- granted. $2 is the most room that a claim needs.
--
-- Rows that are in use or locked are skipped. A row that another transaction is inserting cannot be
-- skipped, so the statement soon fails without an effect, and each claim continues alone.
WITH clock AS (
    SELECT {now} AS now, set_config('lock_timeout', '20ms', true)
)
INSERT INTO {table} AS l (name, at, last, until, alone, queue)
SELECT c.name, now, now, now + c.lifetime, c.id, c.queue
FROM clock, json_to_recordset($1::text::json) AS c (name text, id text, queue text, lifetime bigint)
WHERE CASE
    WHEN (SELECT true FROM {table} WHERE name = c.name) IS NULL THEN true
    ELSE (SELECT true FROM {table} WHERE name = c.name AND queue = '' FOR NO KEY UPDATE SKIP LOCKED)
END
AND {durable}
ON CONFLICT (name) DO UPDATE
SET at = excluded.at, last = excluded.last, until = excluded.until, alone = excluded.alone, queue = excluded.queue
-- Another transaction may have inserted the row since it was looked up above.
WHERE l.queue = '' AND l.at < excluded.at AND l.last + $2::bigint < excluded.last
RETURNING l.name, l.at, {synchronous}
