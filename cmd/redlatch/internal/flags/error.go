package flags

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/exit"
	"github.com/redlatch/redlatch/internal/nearest"
)

// Error converts a pflag error to a usage error with a hint. It cannot leak the URL in --store,
// which is parsed later.
func Error(cmd *cobra.Command, err error) error {
	f := exit.Usagef("%v", err)
	f.Hint = cmd.CommandPath() + " --help lists the flags"
	if wrong, ok := errors.AsType[*pflag.InvalidValueError](err); ok {
		f.Message = fmt.Sprintf("--%s: %v", wrong.GetFlag().Name, wrong.Unwrap())
		return f
	}
	unknown, ok := errors.AsType[*pflag.NotExistError](err)
	if !ok {
		return f
	}
	f.Message = "unknown flag --" + unknown.GetSpecifiedName()
	if short := unknown.GetSpecifiedShortnames(); short != "" {
		f.Message = "unknown flag -" + unknown.GetSpecifiedName()
		return f
	}
	var names []string
	cmd.Flags().VisitAll(func(flag *pflag.Flag) { names = append(names, flag.Name) })
	if near := nearest.Of(unknown.GetSpecifiedName(), names); near != "" {
		f.Hint = "did you mean --" + near + "?"
	}
	return f
}
