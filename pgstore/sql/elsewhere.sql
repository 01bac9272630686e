-- Lists the schemas outside the search path whose lock table this client may be meant to share.
SELECT quote_ident(n.nspname)
FROM pg_class AS c JOIN pg_namespace AS n ON n.oid = c.relnamespace, pg_settings AS path
WHERE c.relname = 'redlatch_locks' AND c.relkind IN ('r', 'p') AND c.relpersistence <> 't'
AND n.nspname <> ALL (current_schemas(false)) AND path.name = 'search_path'
AND CASE
    -- A path changed with SET may differ on the pool's next connection.
    WHEN path.source = 'session' THEN true
    -- The path names the schema, but the server skips it because the role lacks USAGE.
    WHEN lower(n.nspname) IN (SELECT lower(btrim(entry, ' "')) FROM regexp_split_to_table(path.setting, ',') AS entry) THEN true
    -- A connection parameter, or a single configured schema, is a deliberate choice.
    WHEN path.setting NOT LIKE '%$user%' AND (path.source = 'client' OR path.setting NOT LIKE '%,%') THEN false
    -- Otherwise, list the schemas that some role uses without asking for them.
    ELSE n.nspname = 'public' OR n.nspname IN (SELECT rolname FROM pg_roles) OR quote_ident(n.nspname) IN (
        SELECT regexp_split_to_table(substring(entry FROM '^search_path=(.*)'), ', *')
        FROM pg_db_role_setting, unnest(setconfig) AS entry
        WHERE setdatabase IN (0, (SELECT oid FROM pg_database WHERE datname = current_database()))
    )
END
ORDER BY 1
