package main

import (
	"bytes"
	"fmt"
	"os"
	"regexp"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// init prints the subcommands, flags and exit codes, and exits. The tests compile it into the
// command with go build -overlay, because only the command knows the types and defaults of its
// flags.
func init() {
	if os.Getenv("REDLATCH_LIST") == "" {
		return
	}
	var help bytes.Buffer
	listVerb(rootCommand(&help), &help, "", "")
	os.Exit(0)
}

var exitCode = regexp.MustCompile(`(?:^|; )(\d+(?:\+n)?)(?: |: )`)

// listVerb prints a subcommand under each of its names. Hidden entries are part of the contract
// only if an earlier release showed them.
func listVerb(cmd *cobra.Command, help *bytes.Buffer, above, hidden string) {
	if cmd.Hidden {
		hidden = "hidden "
	}
	cmd.InitDefaultHelpFlag()
	help.Reset()
	_ = cmd.Help()
	_, codes, _ := strings.Cut(help.String(), "\nExit codes:\n")
	for _, name := range append([]string{cmd.Name()}, cmd.Aliases...) {
		name = above + name
		fmt.Printf("%s%s\n", hidden, name)
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
			hidden := hidden
			if f.Hidden {
				hidden = "hidden "
			}
			fmt.Printf("%s%s, flag --%s %s = %q\n", hidden, name, f.Name, f.Value.Type(), f.DefValue)
			if f.Shorthand != "" {
				fmt.Printf("%s%s, flag -%s is --%s\n", hidden, name, f.Shorthand, f.Name)
			}
		})
		for line := range strings.Lines(codes) {
			for _, found := range exitCode.FindAllStringSubmatch(strings.TrimSpace(line), -1) {
				fmt.Printf("%s%s, exit code %s\n", hidden, name, found[1])
			}
		}
		for _, below := range cmd.Commands() {
			listVerb(below, help, name+" ", hidden)
		}
	}
}
