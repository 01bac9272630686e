-- Releases name $1 if $2 is its only claim, and returns the ticket. It skips a guarded row.
UPDATE {table} AS l
SET at = greatest({now}, l.at + 1), until = 0, alone = '', queue = ''
WHERE l.name = (
    SELECT name FROM {table} WHERE name = $1 AND alone = $2 AND until > {now} FOR UPDATE SKIP LOCKED
)
RETURNING l.last
