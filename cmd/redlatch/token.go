package main

import (
	"bufio"
	"errors"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"
)

const (
	tokenVariable = "REDLATCH_TOKEN"
	leaseVariable = "REDLATCH_LEASE" // set by run and by acquire --export, beside the lock's name
	lockVariable  = "REDLATCH_LOCK"
	heldVariable  = "REDLATCH_HELD"

	tokenText = `TOKEN is the secret printed by redlatch acquire. Other users on the host can see command
arguments, so prefer REDLATCH_TOKEN, or pass - to read it from standard input. The last
fallback is REDLATCH_LEASE, which redlatch run and acquire --export set.
`
)

// nameAndToken is the Args of commands that are about one hold.
func nameAndToken(cmd *cobra.Command, args []string) error {
	if len(args) > 2 {
		return usage("expected a name and a token, got %d arguments", len(args))
	}
	return oneName(cmd, args[:min(len(args), 1)])
}

// token is the hold's token, from where it was given. No message has it.
func (a *app) token(args []string) (string, error) {
	token, err := a.givenToken(args)
	if err != nil {
		return "", err
	}
	if token = strings.TrimSpace(token); token == "" {
		f := usage("the token is empty")
		f.next = "use the token printed by redlatch acquire"
		return "", f
	}
	a.hide(token)
	return token, nil
}

func (a *app) givenToken(args []string) (string, error) {
	if len(args) == 2 && args[1] != "-" {
		return args[1], nil
	}
	if len(args) == 2 {
		line, err := bufio.NewReader(io.LimitReader(os.Stdin, 1<<16)).ReadString('\n')
		if err != nil && !errors.Is(err, io.EOF) {
			return "", usage("the token cannot be read from standard input: %v", err)
		}
		return line, nil
	}
	if token, ok := os.LookupEnv(tokenVariable); ok {
		return token, nil
	}
	token, ok := os.LookupEnv(leaseVariable)
	if !ok {
		f := usage("the token is missing")
		f.next = "put the token printed by redlatch acquire in " + tokenVariable + ", or pass - to read it from standard input"
		return "", f
	}
	// Another lock's token would look like a lost one.
	if lock, ok := os.LookupEnv(lockVariable); ok && lock != args[0] {
		f := usage("%s contains the token for %s, not for %s", leaseVariable, quoted(lock), quoted(args[0]))
		f.next = "put the correct token in " + tokenVariable
		return "", f
	}
	return token, nil
}
