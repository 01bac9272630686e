-- Returns the schema and comment of the first lock table on the search path (empty if there is
-- none), and whether the path contains a usable schema.
SELECT coalesce(t.schema, ''), coalesce(t.comment, ''), current_schema() IS NOT NULL, {server}
FROM (SELECT) AS always LEFT JOIN (
    SELECT n.nspname::text AS schema, obj_description(c.oid, 'pg_class') AS comment
    FROM pg_class AS c JOIN pg_namespace AS n ON n.oid = c.relnamespace
    WHERE c.relname = 'redlatch_locks' AND n.nspname = ANY (current_schemas(false))
    ORDER BY array_position(current_schemas(false), n.nspname) LIMIT 1
) AS t ON true
