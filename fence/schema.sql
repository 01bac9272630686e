-- The last writer of each resource that GuardTx protects. Supabase grants every new table to the
-- roles of its public API, so their privileges are revoked. An existing table is left as it is.
--
-- This must be one statement in both PostgreSQL and SQLite. Only PostgreSQL nests comments, so it
-- runs the lines that begin with one, while SQLite ignores them.
/* /* */ -- */ DO $$ DECLARE api_role name; BEGIN
/* /* */ -- */ IF EXISTS (SELECT FROM pg_tables WHERE schemaname = current_schema()
/* /* */ -- */     AND tablename = 'redlatch_fences') THEN RETURN; END IF;
CREATE TABLE IF NOT EXISTS redlatch_fences (
    resource text PRIMARY KEY,
    fence    bigint NOT NULL,
    holder   text NOT NULL
);
/* /* */ -- */ FOR api_role IN SELECT rolname FROM pg_roles
/* /* */ -- */     WHERE rolname IN ('anon', 'authenticated') AND rolname <> current_user
/* /* */ -- */ LOOP EXECUTE 'REVOKE ALL ON redlatch_fences FROM ' || api_role; END LOOP;
/* /* */ -- */ END $$;
