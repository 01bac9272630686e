package pgurl

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"github.com/redlatch/redlatch/internal/input"
)

// files lists the files that pgx reads, and the three ways to locate each.
var files = []struct{ parameter, variable, inHome string }{
	{"passfile", "PGPASSFILE", ".pgpass"},
	{"servicefile", "PGSERVICEFILE", ".pg_service.conf"},
	{"sslrootcert", "PGSSLROOTCERT", ".postgresql/root.crt"},
	{"sslcert", "PGSSLCERT", ".postgresql/postgresql.crt"},
	{"sslkey", "PGSSLKEY", ".postgresql/postgresql.key"},
}

// checkFiles applies input.MaxFileSize to the files that pgx would read without a limit. It reports
// whether one of them is a pipe, which can be read only once and is therefore left to pgx.
func checkFiles(dsn string) (hasPipe bool, err error) {
	_, query, _ := strings.Cut(dsn, "?")
	parameters, _ := url.ParseQuery(query) // encoded by storeurl
	home, _ := os.UserHomeDir()
	for _, file := range files {
		path := cmp.Or(parameters.Get(file.parameter), os.Getenv(file.variable), filepath.Join(home, file.inHome))
		if info, err := os.Stat(path); err == nil && info.Mode()&fs.ModeNamedPipe != 0 {
			hasPipe = true
		} else if _, err := input.File(path); errors.Is(err, input.ErrTooLarge) {
			return false, fmt.Errorf("%s: %w", file.parameter, err)
		}
	}
	return hasPipe, nil
}
