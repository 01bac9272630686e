-- Passes name $1 from its exclusive holder to an exclusive first waiter. $2 is the start of a queue whose
-- first claim is the holder's. It returns the holder's ticket and the waiter's ID. In any other case it
-- declines, and returns the row. See decisions/0025.
--
-- It waits for the row as a holder does in lock.sql, in the queue $3, and then skips a guarded row. It
-- declines at a stricter isolation level, where a change during that wait would be an error. It notifies
-- the waiter unless the channel is $4, which is the caller's own.
WITH row_queue AS (
    SELECT {enqueue}($3::bigint)
    WHERE current_setting('transaction_isolation') = 'read committed' AND set_config('lock_timeout', '0', true) <> ''
), locked AS (
    SELECT name, at, last, queue FROM {table}
    WHERE name = $1 AND EXISTS (SELECT FROM row_queue)
    AND left(queue, length($2)) = $2 -- the holder can change during the wait
    AND strpos(queue, '},{') > 0 -- there is a waiter
    AND strpos(queue, '"mode":') = 0 -- every claim is exclusive
    AND strpos(queue, '"seal":') = 0
    AND {durable}
    FOR NO KEY UPDATE
), parts AS (
    SELECT last, {now} - (at + 1) AS now, -- relative to the new value of at, like the claims' times
        (split_part(split_part(queue, '}', 1), '[', 2) || '}')::json AS holder,
        (substr(split_part(queue, '}', 2), 2) || '}')::json AS waiter,
        substr(queue, strpos(queue, '},{') + 2) AS rest
    FROM locked, LATERAL (
        SELECT FROM {table} AS l WHERE l.name = locked.name FOR UPDATE SKIP LOCKED
    ) AS unguarded
), passed AS (
    UPDATE {table} AS l
    SET at = l.at + 1, until = l.until + 1,
        queue = '{"form":{form},"claims":[' || overlay(rest PLACING '"granted":' || now || ',' FROM strpos(rest, '"expires":') FOR 0)
    FROM parts
    WHERE l.name = $1 AND now >= 0 AND holder -> 'granted' IS NOT NULL
    AND (holder ->> 'expires')::bigint > now
    AND (waiter ->> 'expires')::bigint > now
    RETURNING parts.last - coalesce((holder ->> 'below')::bigint, 0) AS released, waiter ->> 'id' AS id,
        CASE WHEN waiter ->> 'inbox' <> $4 AND NOT {synchronous} THEN
            pg_notify(waiter ->> 'inbox', concat(waiter ->> 'id', ':', parts.last - coalesce((waiter ->> 'below')::bigint, 0)))::text
        END AS announced,
        CASE WHEN waiter ->> 'inbox' <> $4 THEN pg_notify(waiter ->> 'inbox', waiter ->> 'id')::text END AS notified
)
SELECT passed.id IS NULL AS declined, coalesce(passed.released, 0), coalesce(passed.id, ''),
    $1::text, coalesce(l.at, 0), coalesce(l.last, 0), coalesce(l.queue, ''), coalesce(l.xmin::text, ''), {server}
FROM (SELECT) AS always LEFT JOIN passed ON true LEFT JOIN {table} AS l ON l.name = $1 AND passed.id IS NULL
