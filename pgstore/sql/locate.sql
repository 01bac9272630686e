-- Returns the schema and comment of the first lock table on the search path (empty if there is
-- none), whether row-level security hides all of its rows, whether the path has a usable schema,
-- whether the role may wait for advisory locks and may try them, and the process ID.
SELECT coalesce(t.schema, ''), coalesce(t.comment, ''), coalesce(t.hidden, false), current_schema() IS NOT NULL,
    has_function_privilege('pg_catalog.pg_advisory_xact_lock(bigint)', 'EXECUTE'),
    has_function_privilege('pg_catalog.pg_try_advisory_xact_lock(bigint)', 'EXECUTE'), pg_backend_pid(), {server}
FROM (SELECT) AS always LEFT JOIN (
    SELECT n.nspname::text AS schema, obj_description(c.oid, 'pg_class') AS comment,
        row_security_active(c.oid) AND NOT EXISTS (
            SELECT FROM pg_policy AS p, unnest(p.polroles) AS grantee
            WHERE p.polrelid = c.oid AND p.polpermissive AND p.polcmd IN ('r', '*')
            AND CASE grantee WHEN 0 THEN true ELSE pg_has_role(grantee, 'USAGE') END -- 0 is PUBLIC
        ) AS hidden
    FROM pg_class AS c JOIN pg_namespace AS n ON n.oid = c.relnamespace
    WHERE c.relname = 'redlatch_locks' AND n.nspname = ANY (current_schemas(false))
    ORDER BY array_position(current_schemas(false), n.nspname) LIMIT 1
) AS t ON true
