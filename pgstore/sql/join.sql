-- Grants name $1 to claim $2 if it is free, with the server's time as the ticket. $3 is the queue,
-- $4 its lifetime, and $5 the room below the ticket.
--
-- Only a write under FOR UPDATE empties a queue, so no earlier guarded transaction is still open.
INSERT INTO {table} AS l (name, at, last, until, alone, queue)
SELECT $1, now, now, now + $4::bigint, $2, $3
FROM (SELECT {now} AS now) AS clock WHERE {durable}
ON CONFLICT (name) DO UPDATE
SET at = excluded.at, last = excluded.last, until = excluded.until, alone = excluded.alone, queue = excluded.queue
WHERE l.queue = '' AND l.at < excluded.at AND l.last + $5::bigint < excluded.last
RETURNING l.at, {synchronous}
