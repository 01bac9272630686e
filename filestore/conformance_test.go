//go:build darwin || dragonfly || freebsd || linux || netbsd || openbsd || windows

package filestore

import (
	"testing"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/drivertest"
)

func TestConformance(t *testing.T) {
	drivertest.Run(t, conformanceName, func(t *testing.T) func() driver.Store {
		dir := t.TempDir()
		return func() driver.Store {
			s, err := New(dir, Options{})
			if err != nil {
				t.Fatal(err)
			}
			closeAtEnd(t, s)
			return s
		}
	})
}
