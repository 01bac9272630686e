package main

import (
	"io"

	"github.com/spf13/cobra"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/cli"
)

func rootCommand(stdout io.Writer) *cobra.Command { return cli.Root(cli.NewApp(stdout, io.Discard)) }
