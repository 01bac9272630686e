package console

import (
	"strconv"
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

// A password function may return a new token for every connection of a process that runs for months.
func TestExpiredPasswordsAreForgotten(t *testing.T) {
	t.Parallel()
	var c Console
	const lockToken = "a-lock-token-that-is-long-enough"
	c.HideToken(lockToken)
	for i := range 1000 {
		c.HidePassword("fixed")
		c.HidePassword("token" + strconv.Itoa(i))
	}
	got := c.Redact(lockToken + " 'fixed' 'token0' 'token998' 'token999'")
	if want := "xxxxx 'xxxxx' 'token0' 'xxxxx' 'xxxxx'"; got != want {
		t.Errorf("Redact = %q, want %q", got, want)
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
		if got, want := stderr.String(), disableWrap+EraseLine+"redlatch: read 2 of 9 locks"+enableWrap+EraseLine; got != want {
			t.Errorf("stderr = %q, want %q", got, want)
		}
	})
}
