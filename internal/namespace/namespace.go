// Package namespace checks that a Go program locks in the namespace that its environment selects for
// Python and the command.
package namespace

import (
	"fmt"
	"os"
	"strings"
)

// Variable is the environment variable that holds the namespace.
const Variable = "REDLATCH_NAMESPACE"

// padding is what an environment file can leave around a value. The command removes it too.
const padding = " \t\r\n\"'"

// OverriddenByFlags turns off [CheckPrefix]. The command sets it during initialization, because it
// reads the variable itself, and lets a flag or a Python client select another namespace.
var OverriddenByFlags bool

// CheckPrefix returns an error if the variable is set and prefix does not begin with its namespace.
// Applying the variable instead would change a program's keys during a deployment.
func CheckPrefix(prefix string) error {
	namespace := strings.Trim(os.Getenv(Variable), padding)
	if OverriddenByFlags || namespace == "" || strings.HasPrefix(prefix, namespace+"/") {
		return nil
	}
	return fmt.Errorf("%s is set but Config.Prefix omits it, so these locks would not exclude those of Python or the command: "+
		"begin Prefix with %q, or unset the variable for this program to keep its names", Variable, namespace+"/")
}
