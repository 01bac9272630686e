package cli

import (
	"fmt"
	"os"
	"os/exec"
	"strings"

	"github.com/spf13/cobra"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/app"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/console"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/flags"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/help"
)

func manCommand(a *app.App, root *cobra.Command) *cobra.Command {
	var dir string
	cmd := &cobra.Command{
		Use:   "man [COMMAND]",
		Short: "print the manual",
		Example: `redlatch man                                  # read the manual on a terminal
redlatch man run > redlatch-run.1             # save one page
redlatch man --dir /usr/local/share/man/man1  # install all pages`,
		Long:        "Print the man page for redlatch or a command in roff format, or display it on\na terminal.",
		Annotations: map[string]string{help.ExitCodesKey: "  0  success\n 64  unknown command\n 70  a page cannot be written", app.NoConfigKey: "uses no configuration"},
		Args:        cobra.ArbitraryArgs,
		RunE: func(_ *cobra.Command, args []string) error {
			if dir != "" {
				if err := flags.NoArgs(root, args); err != nil {
					return err
				}
				return help.WriteManPages(root, dir)
			}
			page, err := findCommand(root, args)
			if err != nil {
				return err
			}
			if console.IsTerminal(os.Stdout) && showManPage(help.ManPage(page)) == nil {
				return nil
			}
			fmt.Fprint(a.Stdout, help.ManPage(page))
			return nil
		},
	}
	cmd.Flags().StringVar(&dir, "dir", "", "write all pages into `DIR`")
	help.Group(cmd.Flags(), "Output", "dir")
	return cmd
}

// showManPage displays a page with man(1). It fails if man cannot read standard input.
func showManPage(page string) error {
	man := exec.Command("man", "-l", "-")
	man.Stdin, man.Stdout = strings.NewReader(page), os.Stdout
	return man.Run()
}
