SELECT coalesce((SELECT relnamespace::regnamespace::text FROM pg_class WHERE oid = to_regclass('redlatch_locks')), ''),
	coalesce(quote_ident(current_schema()), '')
