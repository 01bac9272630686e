//go:build unix

// Command worker is a torture worker. Package torture builds and starts it when workers need a
// skewed clock or the code of a release.
package main

import (
	"log"

	"github.com/redlatch/redlatch/verify/torture"
)

func main() {
	torture.Worker()
	log.Fatal("this program is started by a torture run: use go run ./verify")
}
