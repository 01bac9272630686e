package localdir

import (
	"fmt"
	"path/filepath"
	"syscall"

	"github.com/redlatch/redlatch/internal/acl"
)

// Path returns the default lock directory, .redlatch in the user's profile, creating it if
// necessary. It ignores the environment so that shells, scheduled tasks and services share the same
// locks. It avoids AppData, where a packaged application, such as Python from the Microsoft Store,
// has a private view of new files.
func Path() (string, error) {
	token, err := syscall.OpenCurrentProcessToken()
	if err != nil {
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
