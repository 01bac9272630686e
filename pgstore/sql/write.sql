-- Writes the rows in $1 that are unchanged since they were read, and returns their names. $2 lists
-- notifications, each of which is sent if its row is written. A row's version is its time and the
-- transaction that wrote it, because the time alone can recur after the clock has been set back.
--
-- Locked rows are skipped, so one row cannot delay the others or cause a deadlock. The INSERT always
-- conflicts, because its rows exist and are locked; unlike UPDATE ... FROM, it never scans the table.
WITH unchanged AS (
    SELECT c.*
    FROM json_to_recordset($1::text::json) AS c (name text, was bigint, writer text, at bigint, last bigint, until bigint, alone text, queue text),
    LATERAL (
        SELECT FROM {table} AS l WHERE l.name = c.name AND l.at = c.was
        AND l.xmin::text = c.writer
        {strength} SKIP LOCKED
    ) AS locked
    WHERE {durable}
), written AS (
    INSERT INTO {table} (name, at, last, until, alone, queue)
    SELECT name, at, last, until, alone, queue FROM unchanged
    ON CONFLICT (name) DO UPDATE
    SET at = excluded.at, last = excluded.last, until = excluded.until, alone = excluded.alone, queue = excluded.queue
    RETURNING name
), notified AS (
    SELECT {notify} AS messages
    FROM json_array_elements($2::text::json) AS m WHERE m.value ->> 'name' = ANY (ARRAY(SELECT name FROM written))
)
SELECT written.name FROM written, notified WHERE messages >= 0
