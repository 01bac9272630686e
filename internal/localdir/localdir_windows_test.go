package localdir

import "testing"

func TestPathIgnoresTheEnvironment(t *testing.T) {
	want, err := Path()
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"USERPROFILE", "LOCALAPPDATA", "TEMP"} {
		t.Setenv(name, t.TempDir())
	}
	if got, err := Path(); err != nil || got != want {
		t.Errorf("Path = %q, %v; want %q", got, err, want)
	}
}
