package app

import (
	"github.com/spf13/cobra"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/config"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/exit"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/help"
)

// NoConfigKey marks commands that no file and no variable says anything to.
const NoConfigKey = "unconfigured"

// Configure reads the settings and gives them to the flags that were not set.
func (a *App) Configure(cmd *cobra.Command, args []string) error {
	a.StoreFlagSet = cmd.Flags().Changed("store")
	switch {
	case !cmd.HasParent(), cmd.Annotations[help.ExitCodesKey] == "", cmd.Annotations[NoConfigKey] != "":
		return nil // help, completion: whatever is wrong with a file must not be in their way
	}
	s, err := a.LoadSettings()
	if err != nil {
		return err
	}
	name := ""
	if len(args) > 0 {
		name = args[0]
	}
	taken := func(flag string) bool { return cmd.Flags().Changed(flag) }
	for key, flag := range a.ConfigFlags() {
		target := cmd.Flags().Lookup(flag.Name)
		v, ok := s.Lookup(key, name)
		switch {
		case !ok, target == nil, target.Changed, target.Annotations[help.GroupKey] == nil:
			continue
		case target.Value.Type() != flag.Value.Type(), target.Annotations[help.GroupKey][0] != flag.Annotations[help.GroupKey][0]:
			continue // another one of that name: the --owner of ls is no owner to be, but one to look for
		case key == "wait" && taken("nonblock"), key == "conflict_exit_code" && taken("skip-ok"), key == "skip_ok" && taken("conflict-exit-code"):
			continue // the command line has decided otherwise in other words
		case key == "shared" && taken("slots"), (key == "slots" || key == "weight") && taken("shared"):
			continue
		}
		a.TTLConfigured = a.TTLConfigured || key == "ttl"
		for _, text := range v.Values {
			if err := target.Value.Set(text); err != nil {
				return exit.Configf("%s: %s: %v", v.Origin, key, err)
			}
		}
	}
	if f := cmd.Flags().Lookup("audit-log"); f != nil && !f.Changed {
		if v, ok := s.Values[config.KeyAuditLog]; ok {
			return f.Value.Set(v.Text())
		}
	}
	return nil
}

func (a *App) LoadSettings() (*config.Settings, error) {
	if a.Settings == nil {
		s, err := config.Load(a.ConfigOptions())
		if err != nil {
			return nil, err
		}
		a.Settings = s
	}
	return a.Settings, nil
}

// ConfigOptions returns the options for loading this invocation's configuration.
func (a *App) ConfigOptions() config.Options {
	return config.Options{File: a.ConfigFlag, Profile: a.ProfileFlag, HasStore: a.StoreFlag != "", Flags: a.ConfigFlags(), Warn: a.Warnf}
}
