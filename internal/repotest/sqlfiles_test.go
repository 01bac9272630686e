package repotest

import (
	"path/filepath"
	"strings"
	"testing"
)

// A comment in a statement would reach the server's logs and statistics. Only pgstore/sql is rendered
// without its comments. A schema keeps them, because administrators read it and run it once.
func TestEmbeddedStatementsHaveNoComments(t *testing.T) {
	t.Chdir(repository)
	for _, dir := range []string{"fence", "mysqlstore", "pgstore/pgurl", "cmd/redlatch/internal/checkup"} {
		files, err := filepath.Glob(filepath.Join(dir, "*.sql"))
		if len(files) == 0 {
			t.Errorf("%s has no SQL files, error %v", dir, err)
		}
		for _, file := range files {
			text := readFile(t, file)
			hasComment := strings.Contains(text, "--") || strings.Contains(text, "/*")
			if hasComment && !strings.HasSuffix(file, "schema.sql") {
				t.Errorf("%s has a comment: move it to the variable that embeds the file", file)
			}
		}
	}
}
