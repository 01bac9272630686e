-- Reads the row of name $1. If its queue begins with $2 and has a holder, it also locks the row, and
-- reports that in the first column. A row lock is logged, so the commit then waits for the disk and
-- the standbys as a write's does. It covers every commit that the statement has seen.
WITH locked AS (
    SELECT FROM {table}
    WHERE name = $1 AND left(queue, length($2)) = $2 AND strpos(queue, '"granted"') > 0
    AND {durable}
    FOR NO KEY UPDATE SKIP LOCKED
)
SELECT EXISTS (SELECT FROM locked),
    $1::text, coalesce(l.at, 0), coalesce(l.last, 0), coalesce(l.queue, ''), coalesce(l.xmin::text, ''), {server}
FROM (SELECT) AS always LEFT JOIN {table} AS l ON l.name = $1
