//go:build !windows

package storeurl

const fileSyntax = "file:/DIR"

// localPath converts the path of a file URL to a directory.
func localPath(path string) (string, error) { return path, nil }
