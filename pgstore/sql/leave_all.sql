-- Does what leave.sql does for each claim in $1, whose names are distinct, and returns those that it
-- released, with the columns of join_all.sql. The INSERT always conflicts; see write.sql.
INSERT INTO {table} AS l (name, at, last, until, alone, queue)
SELECT c.name, greatest({now}, locked.at + 1), locked.last, 0, '', ''
FROM json_to_recordset($1::text::json) AS c (name text, id text), LATERAL (
    SELECT at, last FROM {table}
    WHERE name = c.name AND alone = c.id AND until > {now} FOR UPDATE SKIP LOCKED
) AS locked
ON CONFLICT (name) DO UPDATE SET at = excluded.at, until = 0, alone = '', queue = ''
RETURNING l.name, l.last, {synchronous}
