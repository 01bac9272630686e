-- Reads the next page of rows after name $1 that have the prefix $2. An empty page is one row with
-- an empty name, so that it still reports the server's state. LIKE lets the index scan end at the
-- last name with the prefix.
SELECT coalesce(l.name, ''), coalesce(l.at, 0), coalesce(l.last, 0), coalesce(l.queue, ''), ''::text, {server}
FROM (SELECT) AS always LEFT JOIN (
    SELECT name, at, last, queue FROM {table}
    WHERE name > $1 AND name >= $2 AND queue <> ''
      AND name COLLATE "C" LIKE replace(replace(replace($2, '!', '!!'), '%', '!%'), '_', '!_') || '%' ESCAPE '!'
    ORDER BY name LIMIT 500
) AS l ON true
ORDER BY l.name
