-- Reads the rows of the names in the JSON array $1; a missing row reads as zeros. LIMIT keeps the
-- subquery an index lookup: as a join it is planned for 100 names and scans the table.
SELECT n.name, coalesce(l.at, 0), coalesce(l.last, 0), coalesce(l.queue, ''), coalesce(l.writer, ''), {server}
FROM json_array_elements_text($1::text::json) AS n (name)
LEFT JOIN LATERAL (SELECT at, last, queue, {writer}::text AS writer FROM {table} AS l WHERE name = n.name LIMIT 1) AS l ON true
