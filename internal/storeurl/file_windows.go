package storeurl

import (
	"errors"
	"path/filepath"
	"strings"
)

const fileSyntax = "file:C:/DIR"

// localPath converts the path of a file URL, such as /C:/locks or C:\locks, to a directory.
func localPath(path string) (string, error) {
	dir := strings.TrimPrefix(path, "/")
	switch {
	case strings.HasPrefix(filepath.ToSlash(path), "//"):
		return "", errors.New("network and device paths are not supported: use a directory on a local drive")
	case !filepath.IsAbs(dir) || dir[1] != ':':
		return "", errors.New("the directory would depend on each job's current drive: use an absolute path with a drive letter")
	case strings.ContainsAny(dir, `<>"|*`):
		return "", errors.New(`the directory must not contain any of <>"|*`)
	case strings.Contains(dir, "%20"):
		return "", errors.New("the directory is not percent-decoded: write a space instead of %20")
	}
	return dir, nil
}
