package view

import (
	"runtime"
	"strings"

	"github.com/redlatch/redlatch/internal/jobstate"
	"github.com/redlatch/redlatch/lease"
)

// Scope holds the values of the flags that select a store and its keys. It contains no secret.
type Scope struct{ Config, Profile, Store, KeyTemplate, Namespace string }

// Command returns a command to suggest, quoted for a shell. It includes the scope, because the
// reader's shell may have other settings. The scope precedes the name, so that a command that is
// copied in part cannot act on another store. name may be empty. Each element of flags is one word.
func (s Scope) Command(subcommand, name string, flags ...string) string {
	words := []string{"redlatch", subcommand}
	for _, flag := range [][2]string{
		{"--config", s.Config}, {"--profile", s.Profile}, {"--store", s.Store}, {"--key-template", s.KeyTemplate}, {"--namespace", s.Namespace},
	} {
		if flag[1] != "" {
			words = append(words, flag[:]...)
		}
	}
	switch {
	case name == "":
		words = append(words, flags...)
	case strings.HasPrefix(name, "-"):
		words = append(append(words, flags...), "--", name)
	default:
		words = append(append(words, name), flags...)
	}
	for i, word := range words {
		words[i] = quoteFor(runtime.GOOS, lease.Printable(word))
	}
	return strings.Join(words, " ")
}

// PatternCommand is like Command for pause and resume, which select every job with --all.
func (s Scope) PatternCommand(subcommand, pattern string, flags ...string) string {
	if pattern == jobstate.AllJobs {
		return s.Command(subcommand, "", append([]string{"--all"}, flags...)...)
	}
	return s.Command(subcommand, pattern, flags...)
}

// quoteFor quotes word for the shells of an operating system. On Windows, it prefers double quotes,
// which cmd.exe and PowerShell both accept, and otherwise quotes for PowerShell.
func quoteFor(system, word string) string {
	quoted := Quote(word)
	if system != "windows" || quoted == word {
		return quoted
	}
	specialInDoubleQuotes := strings.ContainsAny(word, "\"$`") || strings.HasSuffix(word, `\`)
	if specialInDoubleQuotes {
		return "'" + strings.ReplaceAll(word, "'", "''") + "'"
	}
	return `"` + word + `"`
}
