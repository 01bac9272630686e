//go:build unix

package help

// PlatformText describes the limitations of this platform.
const PlatformText = ""

// fileURL is the syntax of a file URL, padded for a table.
const fileURL = "file:/DIR  "
