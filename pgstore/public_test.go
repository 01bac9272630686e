package pgstore

import "testing"

// Supabase has both API roles, and its default privileges grant them every new table. The roles
// belong to the whole server, so the cases run in order.
func TestNewTableIsClosedToAPIRoles(t *testing.T) {
	t.Parallel()
	const granted = `SELECT count(*) FROM pg_roles
		WHERE rolname = ANY($1) AND has_table_privilege(oid, 'redlatch_locks', 'SELECT, INSERT, UPDATE, DELETE, TRUNCATE')`
	postgres.Query("CREATE ROLE colleague LOGIN")
	grantees := "colleague"
	for _, role := range []string{"anon", "authenticated"} {
		address := newDatabase(t)
		grantees += ", " + role
		execute(t, address, "CREATE ROLE "+role+"; ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO "+grantees)
		pool := newPool(t, address)
		acquire(t, storeOn(t, pool, Options{}), "n")
		if n := count(t, pool, granted, []string{"anon", "authenticated"}); n != 0 {
			t.Errorf("with default privileges for %s: %d API roles can use the table", grantees, n)
		}
		if count(t, pool, granted, []string{"colleague"}) != 1 {
			t.Errorf("with default privileges for %s: the application's other role lost its privileges", grantees)
		}
	}
}
