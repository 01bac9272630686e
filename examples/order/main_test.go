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
	// shipped order 42
	// order 42 was already shipped
}
