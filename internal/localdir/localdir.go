// Package localdir finds the default directory of file locks, which the store URL "file:" selects.
// Each user has a different one.
package localdir

import "fmt"

// URL is the store URL that selects the directory of [Path].
const URL = "file:"

// Resolve returns url with the default directory if it is [URL]. It returns any other URL unchanged.
func Resolve(url string) (string, error) {
	if url != URL {
		return url, nil
	}
	dir, err := Path()
	if err != nil {
		return "", fmt.Errorf("the default lock directory cannot be used: %w", err)
	}
	return URL + dir, nil
}
