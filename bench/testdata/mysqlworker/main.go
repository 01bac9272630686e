// Command mysqlworker acquires and releases one lock in the MySQL database whose DSN is its argument.
// For each duration on its input, in nanoseconds, it prints the locks per second. It uses only
// released APIs, so that it builds in the tree of a release too.
package main

import (
	"context"
	"database/sql"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/mysqlstore"
)

func main() {
	db, err := sql.Open("mysql", os.Args[1])
	check(err)
	store, err := mysqlstore.New(db, mysqlstore.Options{})
	check(err)
	locks, err := redlatch.New(store, redlatch.Config{})
	check(err)
	lockOnce := func() {
		held, err := locks.Lock(context.Background(), "own", redlatch.Options{})
		check(err)
		check(held.Unlock())
	}
	lockOnce() // creates the table
	fmt.Println("{}")
	for {
		var d time.Duration
		if _, err := fmt.Scan(&d); err != nil {
			return
		}
		start, n := time.Now(), 0
		for ; time.Since(start) < d; n++ {
			lockOnce()
		}
		fmt.Println(float64(n) / time.Since(start).Seconds())
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
