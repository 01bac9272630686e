WITH named AS (
	SELECT oid FROM pg_class WHERE relname IN ('redlatch_locks', 'redlatch_fences') AND relkind IN ('r', 'p')
), exposed AS (
	SELECT DISTINCT relnamespace::regnamespace || '.' || quote_ident(relname) AS name,
		CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END AS grantee
	FROM pg_class AS t, aclexplode(relacl), pg_roles AS api
	WHERE (t.oid IN (TABLE named) OR t.oid IN (SELECT inhrelid FROM pg_inherits WHERE inhparent IN (TABLE named)))
		AND api.rolname IN ('anon', 'authenticated')
		AND has_schema_privilege(api.oid, relnamespace, 'USAGE')
		AND grantee <> relowner
		AND CASE grantee WHEN 0 THEN true ELSE pg_has_role(api.oid, grantee, 'USAGE') END
		AND (NOT relrowsecurity OR EXISTS (
			SELECT FROM pg_policy, unnest(polroles) AS subject
			WHERE polrelid = t.oid AND CASE subject WHEN 0 THEN true ELSE pg_has_role(api.oid, subject, 'USAGE') END))
)
SELECT ARRAY(
	SELECT 'REVOKE ALL ON ' || name || ' FROM ' || string_agg(grantee, ', ' ORDER BY grantee) || ';'
	FROM exposed GROUP BY name ORDER BY name)
