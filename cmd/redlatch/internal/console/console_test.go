package console

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// Errors from client libraries may contain the password.
func TestRedactPassword(t *testing.T) {
	t.Parallel()
	var c Console
	c.HidePassword("word")
	for text, want := range map[string]string{
		`parse "redis://word:word@h": bad port`:                      `parse "redis://word:xxxxx@h": bad port`,
		"unknown command `AUTH`, with args beginning with: `word`, ": "unknown command `AUTH`, with args beginning with: `xxxxx`, ",
		"unknown command 'AUTH', with args beginning with: 'word' ":  "unknown command 'AUTH', with args beginning with: 'xxxxx' ",
		"no password is given for my/word":                           "no password is given for my/word",
	} {
		if got := c.Redact(text); got != want {
			t.Errorf("%q becomes %q, want %q", text, got, want)
		}
	}
}

func TestProgressIsThrottledAndErased(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var stdout, stderr strings.Builder
		update, erase := New(&stdout, &stderr).ShowProgress()
		update(1, 9)
		time.Sleep(ProgressDelay)
		update(2, 9)
		update(3, 9)
		erase()
		if got, want := stderr.String(), EraseLine+"redlatch: read 2 of 9 locks"+EraseLine; got != want {
			t.Errorf("stderr = %q, want %q", got, want)
		}
	})
}
