-- Does what seal.sql does for each claim in $1, in the way of leave_all.sql.
INSERT INTO {table} AS l (name, at, last, until, alone, queue)
SELECT c.name, greatest({now}, locked.at + 1), locked.last, c.lifetime, '', c.queue
FROM json_to_recordset($1::text::json) AS c (name text, id text, queue text, lifetime bigint), LATERAL (
    SELECT at, last FROM {table}
    WHERE name = c.name AND alone = c.id AND until > {now} FOR UPDATE SKIP LOCKED
) AS locked
WHERE {durable}
ON CONFLICT (name) DO UPDATE SET at = excluded.at, until = excluded.at + excluded.until, alone = '', queue = excluded.queue
RETURNING l.name, l.last, {synchronous}
