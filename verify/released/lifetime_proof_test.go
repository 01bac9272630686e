//go:build proof

package released

import "testing"

func TestReleasedAgentKeepsNoValueBeyondItsLifetime(t *testing.T) {
	for _, r := range releases {
		if r.labels {
			t.Run(r.commit, func(t *testing.T) { runPython(t, root, r.command(t), "testdata/lifetime.py") })
		}
	}
}
