//go:build unix

package e2e

import (
	"fmt"
	"strings"
	"testing"
)

// Scripts depend on these exit codes.
func TestEachVerbInEachState(t *testing.T) {
	t.Parallel()
	eachStore(t, func(t *testing.T, store string) {
		const held, sealed = 1, 2 // 0: free
		closed := acquired(t, store, "closed")
		start(t, store, "release", "closed", closed).want(0)
		start(t, store, "run", "--hold-at-least", "1h", "closed", "--", "true").want(0)
		n := 0
		for _, c := range []struct {
			verb  []string
			codes [3]int
		}{
			{[]string{"acquire", "--ttl", longTTL, "NAME"}, [3]int{0, codeHeld, codeHeld}},
			{[]string{"hold", "--for", "1m", "NAME"}, [3]int{0, codeHeld, codeHeld}},
			{[]string{"hold", "--end", "NAME"}, [3]int{0, codeHeld, 0}},
			{[]string{"run", "NAME", "--", "true"}, [3]int{0, codeHeld, codeHeld}},
			{[]string{"resign", "NAME"}, [3]int{0, codeHeld, 0}},
			{[]string{"wait", "--timeout", shortWait, "NAME"}, [3]int{0, codeHeld, codeHeld}},
			{[]string{"is-held", "NAME"}, [3]int{codeFree, 0, 0}},
			{[]string{"who", "NAME"}, [3]int{0, 0, 0}},
			{[]string{"pause", "--for", "1h", "NAME"}, [3]int{0, 0, 0}},
			{[]string{"resume", "NAME"}, [3]int{0, 0, 0}},
			{[]string{"history", "NAME"}, [3]int{0, 0, 0}},
			{[]string{"audit", "NAME"}, [3]int{0, 0, 0}},
			{[]string{"break", "--dry-run", "NAME"}, [3]int{0, 0, codeHeld}},
			{[]string{"break", "--fence", "1", "--reason", "r", "NAME"}, [3]int{0, codeHeld, codeHeld}},
			{[]string{"break", "--yes", "--reason", "r", "NAME"}, [3]int{0, 0, codeHeld}},
			{[]string{"doctor", "--watch", "0.1"}, [3]int{0, 0, 0}},
			{[]string{"bench", "--for", "0.1"}, [3]int{0, 0, 0}},
			{[]string{"renew", "NAME", "LOST"}, [3]int{codeLost, codeLost, codeLost}},
			{[]string{"release", "NAME", "LOST"}, [3]int{0, codeHeld, 0}},
		} {
			for state := range 3 {
				n++
				name, lost, token := "closed", closed, ""
				if state != sealed { // no subcommand here changes a sealed lock
					name = fmt.Sprintf("x%d", n)
					lost = acquired(t, store, name)
					start(t, store, "release", name, lost).want(0)
				}
				if state == held {
					token = acquired(t, store, "--ttl", "1h", "--owner", evil, "--note", evil, name)
				}
				var args []string
				for _, word := range c.verb {
					args = append(args, strings.NewReplacer("NAME", name, "LOST", lost).Replace(word))
				}
				p := start(t, store, args...)
				if got := p.code(); got != c.codes[state] {
					t.Errorf("%q in state %d: exit code %d, want %d; output = %q", c.verb, state, got, c.codes[state], p.err.String())
				}
				said := p.out.String() + p.err.String()
				if strings.ContainsAny(said, "\x1b\x07\u202e") || strings.Contains(said, "\nroot") {
					t.Errorf("%q in state %d: untrusted text is not escaped: %q", c.verb, state, said)
				}
				if token != "" && strings.Contains(said, token[:22]) || strings.Contains(said, lost[:22]) {
					t.Errorf("%q in state %d: a token is printed: %q", c.verb, state, said)
				}
				if c.codes[state] >= codeUsage && p.err.String() == "" {
					t.Errorf("%q in state %d: failed without a message", c.verb, state)
				}
			}
		}
	})
}
