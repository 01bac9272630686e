package pgstore

import (
	"strings"
	"testing"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
)

func TestSecondTableIsNotCreatedByAccident(t *testing.T) {
	t.Parallel()
	for name, setup := range map[string]string{
		"schema named after the role": "CREATE SCHEMA AUTHORIZATION {role}",
		"search path of the role":     `CREATE SCHEMA "Jobs" AUTHORIZATION {role}; ALTER ROLE {role} SET search_path = "Jobs", public`,
	} {
		t.Run(name, func(t *testing.T) {
			address := newDatabase(t)
			role := nameOf(t, address)
			execute(t, address, strings.ReplaceAll("CREATE ROLE {role} LOGIN;"+setup, "{role}", role))
			acquire(t, newStore(t, strings.Replace(address, "postgres@", role+"@", 1), Options{}), "n")
			for call, err := range calls(t.Context(), newStore(t, address, Options{})) {
				if err == nil || kindOf(t, err) != driver.Refused || !strings.Contains(err.Error(), "search_path") {
					t.Errorf("%s by another role: %v, want a rejection that mentions search_path", call, err)
				}
			}
			acquire(t, newStore(t, with(address, "search_path=public"), Options{}), "n") // deliberately separate
			join(t, newStore(t, address, Options{}), "n", claim(long), lease.Waiting)    // an existing table is used
		})
	}
}

// PostgreSQL silently skips a schema on the search path if the role lacks USAGE on it.
func TestInaccessibleSchemaDoesNotCauseSecondTable(t *testing.T) {
	t.Parallel()
	address := newDatabase(t)
	role := nameOf(t, address)
	execute(t, address, "CREATE SCHEMA jobs; CREATE ROLE "+role+" LOGIN; GRANT CREATE ON SCHEMA public TO "+role)
	acquire(t, newStore(t, with(address, "search_path=jobs,public"), Options{}), "n")
	for _, path := range []string{"jobs,public", "JOBS,public", "public,%20%22jobs%22"} {
		s := newStore(t, with(strings.Replace(address, "postgres@", role+"@", 1), "search_path="+path), Options{})
		if st, err := s.Join(t.Context(), "n", claim(long)); err == nil || !strings.Contains(err.Error(), "USAGE") {
			t.Fatalf("search_path=%s: Join = %v, %v; want an error that mentions USAGE", path, st.State, err)
		}
	}
}

func TestChangingTheSearchPathDoesNotMoveLocks(t *testing.T) {
	t.Parallel()
	address := newDatabase(t)
	pool := newPool(t, with(address, "pool_max_conns=1"))
	s := storeOn(t, pool, Options{})
	acquire(t, s, "n")
	if _, err := pool.Exec(t.Context(), "CREATE SCHEMA tenant; SET search_path = tenant"); err != nil {
		t.Fatal(err)
	}
	if _, err := storeOn(t, pool, Options{}).Join(t.Context(), "n", claim(long)); err == nil || kindOf(t, err) != driver.Refused {
		t.Errorf("a new Store after SET: %v, want a rejection", err)
	}
	acquire(t, newStore(t, with(address, "search_path=tenant"), Options{}), "other")
	join(t, s, "n", claim(long), lease.Waiting)
}

func TestReadsCreateNothing(t *testing.T) {
	t.Parallel()
	address := newSchema(t)
	s := newStore(t, address, Options{})
	if q, err := s.Inspect(t.Context(), "n"); err != nil || q.Used() || q.Now.IsZero() {
		t.Errorf("Inspect = %+v, %v; want a free name and the time", q, err)
	}
	for name, err := range s.Names(t.Context(), "") {
		t.Errorf("Names yields %q, %v", name, err)
	}
	if out := s.Renew(t.Context(), []driver.Ref{testHold{name: "n", claim: claim(long)}.ref(long)})[0]; out.Err != nil || out.State != lease.Gone {
		t.Errorf("Renew = %v, %v; want gone", out.State, out.Err)
	}
	if count(t, newPool(t, address), "SELECT count(to_regclass('redlatch_locks'))") != 0 {
		t.Error("the table was created")
	}
	acquire(t, newStore(t, address, Options{}), "n")
	if q, err := s.Inspect(t.Context(), "n"); err != nil || !q.Used() {
		t.Errorf("Inspect after the table was created = %+v, %v; want the holder", q, err)
	}
}
