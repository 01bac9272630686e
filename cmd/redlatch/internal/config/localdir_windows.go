package config

import (
	"fmt"
	"path/filepath"

	"golang.org/x/sys/windows"

	"github.com/redlatch/redlatch/internal/acl"
)

// LocalDir returns the default lock directory, .redlatch in the user's profile, creating it if
// necessary. It ignores the environment so that shells, scheduled tasks and services share the same
// locks. It avoids AppData, where a packaged application, such as Python from the Microsoft Store,
// has a private view of new files.
func LocalDir() (string, error) {
	var token windows.Token
	if err := windows.OpenProcessToken(windows.CurrentProcess(), windows.TOKEN_QUERY, &token); err != nil {
		return "", fmt.Errorf("cannot identify the user: %w", err)
	}
	defer token.Close()
	profile, err := token.GetUserProfileDirectory()
	if err != nil {
		return "", fmt.Errorf("cannot find the user's profile: %w", err)
	}
	dir := filepath.Join(profile, ".redlatch")
	return dir, acl.MkdirAll(dir)
}
