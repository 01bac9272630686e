//go:build unix

package help

// PlatformText describes the limitations of this platform.
const PlatformText = ""
