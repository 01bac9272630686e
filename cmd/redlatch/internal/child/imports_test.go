//go:build unix

package child

import (
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// The guard runs from this package's init. Go initializes packages in the order of their paths as
// soon as their imports allow, so importing path/filepath would let gRPC and others run first.
func TestGuardStartsBeforeTheStoreClients(t *testing.T) {
	out, err := exec.Command("go", "list", "-deps", ".").Output()
	if err != nil {
		t.Fatal(err)
	}
	if deps := strings.Fields(string(out)); !slices.Contains(deps, "os") || slices.Contains(deps, "path/filepath") {
		t.Errorf("the dependencies are %q; want os, but not path/filepath, which os/exec imports", deps)
	}
}
