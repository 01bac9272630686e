package pgurl

import (
	"errors"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/redlatch/redlatch/internal/storeurl"
)

// checkService rejects service= and servicefile= if they change the location of the locks. Earlier
// releases ignored both, so old and new clients with the same URL would not exclude each other.
func checkService(u storeurl.URL, config *pgx.ConnConfig) error {
	base, query, _ := strings.Cut(u.Database, "?")
	parameters := strings.Split(query, "&")
	isService := func(p string) bool { return strings.HasPrefix(p, "service") }
	if !slices.ContainsFunc(parameters, isService) {
		return nil
	}
	u.Database = strings.TrimSuffix(base+"?"+strings.Join(slices.DeleteFunc(parameters, isService), "&"), "?")
	if earlier, err := parse(u); err == nil && sameLocation(earlier.ConnConfig, config) {
		return nil
	}
	return errors.New("the parameter service changes the server, database, user or options, but earlier releases ignored it: " +
		"remove it to keep using existing locks, or set PGSERVICE and PGSERVICEFILE on every host instead")
}

func sameLocation(a, b *pgx.ConnConfig) bool {
	return a.Host == b.Host && a.Port == b.Port && a.Database == b.Database && a.User == b.User &&
		a.RuntimeParams["options"] == b.RuntimeParams["options"] && a.RuntimeParams["search_path"] == b.RuntimeParams["search_path"]
}
