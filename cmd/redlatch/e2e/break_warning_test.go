//go:build unix

package e2e

import (
	"strings"
	"testing"
)

const mayKeepRunning = "may keep running beside the next holder"

func TestBreakWarnsThatTheHolderMayKeepRunning(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"--dry-run", "--yes", "--yes --now", "--yes --take"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			store := "file:" + t.TempDir()
			args := append([]string{"break", "x", "--reason", "stuck"}, strings.Fields(mode)...)
			acquired(t, store, "--ttl", "1h", "x")
			wantContains(t, start(t, store, args...).want(0).err.String(), mayKeepRunning)
		})
	}
}

func TestQuietBreakPrintsNothing(t *testing.T) {
	t.Parallel()
	store := "file:" + t.TempDir()
	acquired(t, store, "--ttl", "1h", "x")
	start(t, store, "break", "x", "--quiet", "--yes", "--reason", "stuck").want(0).wantSilent()
}

func TestBreakOfReservationDoesNotWarnOfAHolder(t *testing.T) {
	t.Parallel()
	store := "file:" + t.TempDir()
	start(t, store, "hold", "x", "--for", "1h", "--note", "repairs").want(0)
	for _, mode := range []string{"--dry-run", "--yes"} {
		if text := start(t, store, "break", "x", "--reason", "done", mode).want(0).err.String(); strings.Contains(text, mayKeepRunning) {
			t.Errorf("break %s printed %q", mode, text)
		}
	}
}
