// Command redlatch holds distributed locks for jobs and scripts:
//
//	redlatch run nightly/report -- ./report.sh
//
// runs the command on one host at a time, stops it before the lock can pass to another holder, and
// exits with the command's exit code. See redlatch --help.
//
// Package redlatch documents the locking guarantees. This command adds process supervision.
package main

import (
	"os"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/cli"
)

func main() {
	os.Exit(cli.Main())
}
