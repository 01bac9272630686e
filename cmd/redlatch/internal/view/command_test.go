package view

import "testing"

func TestQuotingForWindowsShells(t *testing.T) {
	for word, want := range map[string]string{
		"a/b":         "a/b",
		`file:C:\a b`: `"file:C:\a b"`,
		"it's $HOME":  "'it''s $HOME'",
		`CORP\`:       `'CORP\'`,
	} {
		if got := quoteFor("windows", word); got != want {
			t.Errorf("quoteFor(%s) = %s, want %s", word, got, want)
		}
	}
}
