-- Deletes up to $1 rows whose retention has passed, and counts them. Losing this commit is harmless,
-- so it waits for neither the disk nor a standby.
WITH deleted AS (
    DELETE FROM {table} WHERE name = ANY (ARRAY(
        SELECT name FROM {table}
        WHERE greatest(until, at, last) < (SELECT {now} - {retention})
        LIMIT $1::bigint FOR UPDATE SKIP LOCKED
    )) RETURNING 1
)
SELECT count(*) FROM deleted HAVING set_config('synchronous_commit', 'off', true) <> ''
