// Package repotest tests the repository itself: its imports, its modules and its conventions.
package repotest

import (
	"os"
	"testing"
)

// repository is the root of the repository, relative to this package.
const repository = "../.."

func readFile(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
