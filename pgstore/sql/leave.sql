-- Releases name $1 if $2 is its only claim, and returns the ticket. It skips a guarded row. $3 is the
-- queue that remains, which is empty or has a seal, and $4 is its lifetime. A seal must be durable.
UPDATE {table} AS l
SET at = greatest({now}, l.at + 1), alone = '', queue = $3::text,
    until = CASE WHEN $3::text = '' THEN 0 ELSE greatest({now}, l.at + 1) + $4::bigint END
WHERE l.name = (
    SELECT name FROM {table} WHERE name = $1 AND alone = $2 AND until > {now} FOR UPDATE SKIP LOCKED
)
AND CASE WHEN $3::text = '' THEN true ELSE {durable} END -- mutant: seal-durable
RETURNING l.last
