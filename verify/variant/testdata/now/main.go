// Command now prints the Unix time in seconds.
package main

import (
	"fmt"
	"time"
)

func main() { fmt.Print(time.Now().Unix()) }
