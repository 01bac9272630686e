package elapsed

import (
	"os"
	"strings"
)

// BootID identifies the current boot of this host, or is "" if that is unknown.
func BootID() string {
	id, _ := os.ReadFile("/proc/sys/kernel/random/boot_id") // empty if unavailable
	return strings.TrimSpace(string(id))
}
