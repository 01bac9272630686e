-- Does what leave.sql does, but leaves the queue $3, which has a seal. $4 is its lifetime.
UPDATE {table} AS l
SET at = greatest({now}, l.at + 1), until = greatest({now}, l.at + 1) + $4::bigint, alone = '', queue = $3
WHERE l.name = (
    SELECT name FROM {table} WHERE name = $1 AND alone = $2 AND until > {now} FOR UPDATE SKIP LOCKED
)
AND {durable}
RETURNING l.last
