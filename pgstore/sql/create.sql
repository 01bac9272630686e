-- Inserts the rows in $1 unless they exist. A long-delayed insert is skipped: a row with a higher
-- ticket may have been created and swept in the meantime.
INSERT INTO {table} (name, at, last, until, alone, queue)
SELECT name, at, last, until, alone, queue
FROM json_to_recordset($1::text::json) AS c (name text, at bigint, last bigint, until bigint, alone text, queue text)
WHERE at > {now} - {retention} / 2 AND {durable}
ON CONFLICT (name) DO NOTHING
RETURNING name
