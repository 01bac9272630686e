-- Does what write.sql does for the name $1, and takes half the time to plan. $2 and $3 are the version
-- that was read, $4 to $8 the new columns, and $9 the notifications. It returns a row if it has written.
UPDATE {table} SET at = $4::bigint, last = $5::bigint, until = $6::bigint, alone = $7, queue = $8
WHERE name = (
    SELECT name FROM {table} WHERE name = $1 AND at = $2::bigint
    AND xmin::text = $3
    AND {durable}
    {strength} SKIP LOCKED
)
RETURNING (SELECT {notify} FROM json_array_elements($9::text::json) AS m)
