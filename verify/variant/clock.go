package variant

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"
)

const skewVariable = "VERIFY_CLOCK_SKEW"

// SkewEnv returns the environment entry that sets the wall clock of a program built by a [Tree]
// ahead by d, truncated to seconds. A negative d sets it back.
func SkewEnv(d time.Duration) string { return skewVariable + "=" + d.String() }

// Fragments of package time: the start of Now, the statement inserted after it, and its variable.
const (
	readClock   = "func Now() Time {\n\tsec, nsec, mono := runtimeNow()\n"
	addSkew     = "\tsec += skewSeconds\n"
	declareSkew = `package time

import "syscall"

var skewSeconds = func() int64 {
	text, _ := syscall.Getenv("` + skewVariable + `")
	d, _ := ParseDuration(text)
	return int64(d / Second)
}()
`
)

// writeClockOverlay writes an overlay for package time to dir and returns the path for -overlay.
func writeClockOverlay(dir, goroot string) (string, error) {
	pkg := filepath.Join(goroot, "src", "time")
	source, err := os.ReadFile(filepath.Join(pkg, "time.go"))
	if err != nil {
		return "", err
	}
	before, after, ok := strings.Cut(string(source), readClock)
	if !ok {
		return "", fmt.Errorf("time.Now no longer starts with %q: update package variant for this Go version", readClock)
	}
	replace := make(map[string]string)
	for name, text := range map[string]string{"time.go": before + readClock + addSkew + after, "skew.go": declareSkew} {
		file := filepath.Join(dir, name)
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			return "", err
		}
		replace[filepath.Join(pkg, name)] = file
	}
	overlay, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	file := filepath.Join(dir, "overlay.json")
	return file, os.WriteFile(file, overlay, 0o600)
}
