package main

import (
	"io"

	"github.com/spf13/cobra"
)

// rootCommand is for releases that have the whole command in package main.
func rootCommand(stdout io.Writer) *cobra.Command { return newApp(stdout, io.Discard).root() }
