// Package checkup checks whether a store is configured for safe locking, and suggests fixes. Facts
// are gathered once, and each check is a pure function of them. A check whose facts are unavailable
// reports Unknown, never OK.
//
// It writes only trial locks and ZooKeeper nodes with random names, and removes them again.
package checkup

import (
	"fmt"
	"regexp"

	"github.com/redlatch/redlatch/lease"
)

// Result is the outcome of a check.
type Result string

const (
	OK      Result = "ok"
	Warn    Result = "warn"    // locking works, with an avoidable risk
	Fail    Result = "fail"    // locking does not work, or a lock can have two holders
	Unknown Result = "unknown" // the check could not be completed
)

// A Finding is the result of one check, with its explanation.
type Finding struct {
	Check  string
	Server string // set if the store has several servers
	Result Result
	Reason string // safe to print: control characters are escaped
	Fix    string // a command or instruction; "" if there is none

	// Err is set if the finding only reports a failed operation.
	Err error
}

// quotedLogin matches the error of a Redis server that has no AUTH command, and all text after it.
// The error quotes the password, which may be truncated and may contain any character.
var quotedLogin = regexp.MustCompile(`(?is)(unknown command \W?auth\b\W?).*`)

func finding(r Result, fix, format string, args ...any) Finding {
	return Finding{Result: r, Fix: fix, Reason: lease.Printable(quotedLogin.ReplaceAllString(fmt.Sprintf(format, args...), "$1"))}
}

func ok(format string, args ...any) Finding { return finding(OK, "", format, args...) }

func warn(fix, format string, args ...any) Finding { return finding(Warn, fix, format, args...) }

func fail(fix, format string, args ...any) Finding { return finding(Fail, fix, format, args...) }

func unknown(fix, format string, args ...any) Finding { return finding(Unknown, fix, format, args...) }

func broken(err error) Finding {
	f := fail("", "%v", err)
	f.Err = err
	return f
}
