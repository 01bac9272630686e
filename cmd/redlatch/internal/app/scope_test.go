package app

import (
	"testing"

	"github.com/redlatch/redlatch/internal/localdir"
)

// The reader of a suggested command may be another user, whose default directory differs.
func TestScopeNamesTheDefaultDirectory(t *testing.T) {
	dir, err := localdir.Path()
	if err != nil {
		t.Fatal(err)
	}
	a := App{StoreFlag: localdir.URL}
	if got, want := a.Scope().Store, "file:"+dir; got != want {
		t.Errorf("store = %q, want %q", got, want)
	}
}

func TestScopeOmitsURLWithApplicationVariables(t *testing.T) {
	for url, wantShown := range map[string]bool{
		"postgres://db.example/shop?options=-c%20app.jwt_secret%3DSw0rdfish":         false,
		"mysql://app@db.example/shop?sessionVariables=%40key%3DSw0rdfish":            false,
		"mysql://app@db.example/shop?init_command=SET%20%40key%3DSw0rdfish":          false,
		"mysql://app@db.example/shop?initCommand=SET%20%40key%3DSw0rdfish":           false,
		"mysql://app@db.example/shop?init_command=SET%20sql_mode%3DANSI":             true,
		"postgres://db.example/shop?options=-csearch_path%3Dshop&sslrootcert=ca.pem": true,
		"mysql://app@db.example/shop?sessionVariables=sql_mode%3DANSI":               true,
	} {
		want := urlPlaceholder
		if wantShown {
			want = url
		}
		a := App{StoreFlag: url}
		if got := a.Scope().Store; got != want {
			t.Errorf("%s: store = %q, want %q", url, got, want)
		}
	}
}

func TestJobScopeOmitsURLThatLacksItsPassword(t *testing.T) {
	t.Setenv("LOCKS", "redis://:Sw0rdfish@redis.example")
	for url, want := range map[string]string{
		"redis://:Sw0rdfish@redis.example":        "",
		"redis://redis.example":                   "redis://redis.example",
		"redis://redis.example?password_file=/pw": "redis://redis.example?password_file=/pw",
		"env:LOCKS": "env:LOCKS",
	} {
		a := App{StoreFlag: url, NamespaceFlag: "shop"}
		if got := a.JobScope(); got.Store != want || got.Namespace != "shop" {
			t.Errorf("%s: scope = %+v, want the store %q and the namespace", url, got, want)
		}
	}
}
