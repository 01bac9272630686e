-- Reads the row of name $1 and blocks FOR UPDATE on it until the transaction ends.
WITH mine AS (
    SELECT l.name, l.at, l.last, l.queue FROM {table} AS l WHERE l.name = $1 FOR KEY SHARE
)
SELECT name, at, last, queue, ''::text, {server} FROM mine
