package stores_test

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/stores"
)

func TestUnexpandedVariableInURLIsRejected(t *testing.T) {
	t.Setenv("LOCKS", "file:"+filepath.Join(t.TempDir(), "${APP}"))
	_, err := stores.Open(t.Context(), "env:LOCKS", stores.Options{})
	if !errors.Is(err, redlatch.ErrInvalid) || !strings.Contains(err.Error(), "unexpanded variable") {
		t.Errorf("err = %v, want ErrInvalid for an unexpanded variable", err)
	}
}
