//go:build unix

package stores_test

import (
	"os"
	"strings"
	"testing"

	"github.com/redlatch/redlatch/stores"
)

func TestOpenAcceptsWorldWritableVolumeOnRequest(t *testing.T) {
	volume := t.TempDir()
	if err := os.Chmod(volume, 0o777); err != nil {
		t.Fatal(err)
	}
	const parameter = "?others_may_write=true"
	url := "file:" + volume + "/locks"
	for _, refused := range []string{url, url + "?others_may_write=false"} {
		if _, err := stores.Open(t.Context(), refused, stores.Options{}); err == nil || !strings.Contains(err.Error(), parameter) {
			t.Errorf("Open(%q) = %v, want an error that names %s", refused, err, parameter)
		}
	}
	store, err := stores.Open(t.Context(), url+parameter, stores.Options{})
	if err != nil {
		t.Fatal(err)
	}
	_ = store.Close()
}
