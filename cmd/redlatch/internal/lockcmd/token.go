package lockcmd

import (
	"bufio"
	"errors"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/app"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/config"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/exit"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/flags"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/view"
)

// maxTokenLine limits the line that is read from standard input, in bytes.
const maxTokenLine = 64 << 10

const (
	envToken = "REDLATCH_TOKEN"

	tokenText = `TOKEN is the secret printed by redlatch acquire. Other users on the host can
see command arguments, so prefer REDLATCH_TOKEN, or pass - to read it from
standard input. The last fallback is REDLATCH_LEASE, which redlatch run and
acquire --export set.
`
)

// nameAndToken requires a lock name and accepts an optional token.
func nameAndToken(cmd *cobra.Command, args []string) error {
	if len(args) > 2 {
		return exit.Usagef("expected a name and a token, got %d arguments", len(args))
	}
	return flags.OneName(cmd, args[:min(len(args), 1)])
}

// readToken returns the token from the arguments, standard input or the environment, and redacts it
// from later messages.
func readToken(a *app.App, args []string) (string, error) {
	token, err := findToken(a, args)
	if err != nil {
		return "", err
	}
	token = strings.TrimSpace(token)
	if token == "" {
		f := exit.Usagef("the token is empty")
		f.Hint = "use the token printed by redlatch acquire"
		return "", f
	}
	a.HideToken(token)
	return token, nil
}

func findToken(a *app.App, args []string) (string, error) {
	if len(args) == 2 && args[1] != "-" {
		return args[1], nil
	}
	if len(args) == 2 {
		line, err := bufio.NewReader(io.LimitReader(os.Stdin, maxTokenLine)).ReadString('\n')
		if err != nil && !errors.Is(err, io.EOF) {
			return "", exit.Usagef("the token cannot be read from standard input: %v", err)
		}
		return line, nil
	}
	if token, ok := os.LookupEnv(envToken); ok {
		return token, nil
	}
	token, ok := os.LookupEnv(config.EnvLease)
	if !ok {
		f := exit.Usagef("the token is missing")
		f.Hint = "put the token printed by redlatch acquire in " + envToken + ", or pass - to read it from standard input"
		return "", f
	}
	// With another lock's token, this lock would appear to be lost.
	if lock, ok := os.LookupEnv(config.EnvLock); ok && lock != args[0] {
		f := exit.Usagef("%s contains the token for %s, not for %s", config.EnvLease, view.Quote(lock), view.Quote(args[0]))
		f.Hint = "put the correct token in " + envToken
		return "", f
	}
	return token, nil
}
