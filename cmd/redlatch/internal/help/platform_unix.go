//go:build unix

package help

// PlatformText is what this system lacks.
const PlatformText = ""
