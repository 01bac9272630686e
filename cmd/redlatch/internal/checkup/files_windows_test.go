package checkup

import (
	"strings"
	"testing"

	"github.com/redlatch/redlatch/filestore"
)

func TestLockDirectoryIsExaminedOnWindows(t *testing.T) {
	dir := t.TempDir()
	store, err := filestore.New(dir, filestore.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	facts := GatherFiles(t.Context(), dir, store, nil)
	found := Directory(facts)
	for _, f := range found {
		if f.Result != OK {
			t.Errorf("%+v", f)
		}
	}
	if facts.Boot == "" || !strings.Contains(found[0].Reason, dir) {
		t.Errorf("boot ID %q, reason %q; want an ID and the path %s", facts.Boot, found[0].Reason, dir)
	}
}
