package main

import (
	"context"
	"fmt"
)

func Example() {
	if err := run(context.Background(), "mem:"); err != nil {
		fmt.Println(err)
	}
	// Output:
	// requests: 100, queries: 1, value: tea, coffee, cocoa
}
