package pgurl

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"iter"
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

// filePaths yields the parameter and the path of each file that pgx would read.
func filePaths(dsn string) iter.Seq2[string, string] {
	_, query, _ := strings.Cut(dsn, "?")
	parameters, _ := url.ParseQuery(query) // encoded by storeurl
	home, _ := os.UserHomeDir()
	return func(yield func(string, string) bool) {
		for _, file := range files {
			if !yield(file.parameter, cmp.Or(parameters.Get(file.parameter), os.Getenv(file.variable), filepath.Join(home, file.inHome))) {
				return
			}
		}
	}
}

// checkFiles applies input.MaxFileSize to the files that pgx would read without a limit. It reports
// whether one of them is a pipe, which can be read only once and is therefore left to pgx.
func checkFiles(dsn string) (hasPipe bool, err error) {
	for parameter, path := range filePaths(dsn) {
		if info, err := os.Stat(path); err == nil && info.Mode()&fs.ModeNamedPipe != 0 {
			hasPipe = true
		} else if _, err := input.File(path); errors.Is(err, input.ErrTooLarge) {
			return false, fmt.Errorf("%s: %w", parameter, err)
		}
	}
	return hasPipe, nil
}

// withEmptyFiles adds the empty certificate and key files to an error of pgx, which does not name them.
func withEmptyFiles(err error, dsn string) error {
	for parameter, path := range filePaths(dsn) {
		if info, statErr := os.Stat(path); statErr != nil || !info.Mode().IsRegular() || !strings.HasPrefix(parameter, "ssl") {
			continue
		}
		if text, readErr := input.File(path); readErr == nil && strings.TrimSpace(text) == "" {
			err = fmt.Errorf("%w; %s is empty", err, path)
		}
	}
	return err
}
