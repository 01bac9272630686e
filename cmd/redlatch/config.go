package main

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/redlatch/redlatch/internal/storeurl"
	"github.com/redlatch/redlatch/lease"
)

func (a *app) configCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "config show|path|init",
		Short: "show, locate or create the configuration",
		Example: `redlatch config show --origin               values and their sources
redlatch config show --origin nightly/x     for that lock
redlatch config init                        write a starter file`,
		Long: `Precedence, from highest to lowest: flags, the environment, matching [locks] tables, the
profile, the --config file, the user's file, the system's file. A file (up to 1 MiB):

  store     = "redis://redis-1:6379/0?password_file=/etc/redlatch/pw"
  namespace = "prod"             # prefix every lock name with prod/
  key_template = "app:{name}:lock"  # Redis keys, unless the URL specifies them
  require   = "distributed"      # reject stores that lock on this host only
  audit_log = "/var/log/redlatch-audit"
  [defaults]                     # flags of run and acquire, with _ for -
  ttl = "30s"
  [locks."nightly/*"]            # for matching locks; the last match wins
  hold_at_least = "2m"
  [profile.staging]              # with --profile staging
  store = "redis://staging:6379/2"

Variables: REDLATCH_URL, REDLATCH_NAMESPACE, REDLATCH_KEY_TEMPLATE, REDLATCH_TTL,
REDLATCH_WAIT, REDLATCH_OWNER, REDLATCH_LABELS (a=b,c=d), REDLATCH_AUDIT_LOG,
REDLATCH_CONFIG, REDLATCH_PROFILE and REDLATCH_LOG (debug is -v; json prints each message
as a line of JSON).`,
		Annotations: map[string]string{
			exitCodes: "  0  printed, or written\n 64  usage: a flag\n 70  internal error\n 78  the configuration is invalid",
		},
		Args: cobra.ArbitraryArgs,
		RunE: func(*cobra.Command, []string) error {
			f := usage("say what of the configuration: show, path or init")
			f.next = "redlatch config show --origin"
			return f
		},
	}
	var origin bool
	show := &cobra.Command{
		Use: "show [NAME]", Short: "print what is set", Example: "redlatch config show --origin nightly/report",
		Annotations: map[string]string{exitCodes: cmd.Annotations[exitCodes], unconfigured: "it says which file cannot be read"},
		Long:        "Passwords are not shown. With NAME, print the settings for that lock.",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return nil
			}
			return oneName(cmd, args)
		},
		RunE: func(_ *cobra.Command, args []string) error { return a.showConfig(strings.Join(args, ""), origin) },
	}
	show.Flags().BoolVar(&origin, "origin", false, "print where each value comes from")
	group(show.Flags(), "Output", "origin")
	path := &cobra.Command{
		Use: "path", Short: "print which files are read", Example: "redlatch config path", Args: noArgs,
		Annotations: map[string]string{exitCodes: "  0  printed\n 64  usage: a flag", unconfigured: "a file that is wrong must be found"},
		RunE:        func(*cobra.Command, []string) error { return a.configPaths() },
	}
	init := &cobra.Command{
		Use: "init", Short: "write a starter file", Example: "redlatch config init --store redis://redis-1\nredlatch config init --config /etc/redlatch/config.toml", Args: noArgs,
		Long:        "Writes the user's file, or the --config file, with the URL from --store. Without --store,\nlocks stay in files on this host. An existing file is not overwritten.",
		Annotations: map[string]string{exitCodes: "  0  written\n 64  usage: a flag\n 78  the file exists or cannot be written", unconfigured: "there is none yet"},
		RunE:        func(*cobra.Command, []string) error { return a.initConfig() },
	}
	cmd.AddCommand(show, path, init)
	return cmd
}

// noArgs is the Args of commands that take none.
func noArgs(cmd *cobra.Command, args []string) error {
	if len(args) > 0 {
		return usage("%s takes no arguments, there is %q", cmd.CommandPath(), args[0])
	}
	return nil
}

// configJSON is the configuration, redlatch.config/v1.
type configJSON struct {
	Schema string              `json:"schema"`
	Name   string              `json:"name,omitempty"`
	Files  []configFile        `json:"files"`
	Values []configuredSetting `json:"values"`
}

type configuredSetting struct {
	Key    string `json:"key"`
	Value  string `json:"value"`
	Origin string `json:"origin"`
}

func (a *app) showConfig(name string, origin bool) error {
	a.tolerant = true
	s, err := a.loaded()
	if err != nil {
		return err
	}
	doc := configJSON{Schema: "redlatch.config/v1", Name: name, Files: s.files, Values: a.effective(s, name)}
	if a.json {
		a.document(a.out, doc)
		return nil
	}
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	for _, v := range doc.Values {
		line := v.Key + "\t" + dash(lease.Printable(v.Value))
		if origin {
			line += "\t" + lease.Printable(v.Origin)
		}
		fmt.Fprintln(w, line)
	}
	_ = w.Flush() // into a string
	fmt.Fprint(a.out, b.String())
	return nil
}

func dash(s string) string {
	if s == "" {
		return "-"
	}
	return s
}

// effective is everything that can be set, as it holds for that name.
func (a *app) effective(s *settings, name string) []configuredSetting {
	given := map[string]string{keyStore: a.storeFlag, keyNamespace: a.namespaceFlag, keyTemplate: a.templateFlag}
	flags := configurable()
	keys := append(slices.Clone(general), slices.Sorted(maps.Keys(flags))...)
	var out []configuredSetting
	for _, key := range keys {
		v := configuredSetting{Key: key, Origin: "default"}
		if flag := flags[key]; flag != nil {
			v.Value = flag.DefValue
		}
		set, ok := s.lookup(key, name)
		switch {
		case given[key] != "":
			v.Value, v.Origin = given[key], "--"+strings.ReplaceAll(key, "_", "-")
		case ok:
			v.Value, v.Origin = set.text(), set.origin
		}
		if key == keyStore {
			v.Value = redacted(v.Value)
		}
		out = append(out, v)
	}
	return out
}

const notAURL = "(not a store's URL)"

// redacted is a store as it may be shown, each by itself where there are several.
func redacted(raw string) string {
	all := storeurl.Split(raw)
	for i, one := range all {
		if one == "" || strings.HasPrefix(one, "env:") {
			continue
		}
		u, err := storeurl.ParseOne(one)
		if err != nil {
			return notAURL
		}
		all[i] = u.Redacted()
	}
	return strings.Join(all, " ")
}

func (a *app) configPaths() error {
	files := configFiles(a.configFlag)
	for i := range files {
		_, err := os.Stat(files[i].Path)
		files[i].Found = err == nil
	}
	if a.json {
		a.document(a.out, configJSON{Schema: "redlatch.config/v1", Files: files, Values: []configuredSetting{}})
		return nil
	}
	for _, f := range files {
		line := f.Path
		if _, err := os.Stat(f.Path); errors.Is(err, fs.ErrPermission) {
			line += "  (may not be read)"
		} else if !f.Found {
			line += "  (not there)"
		}
		fmt.Fprintln(a.out, line)
	}
	return nil
}

const firstConfig = `# The configuration of redlatch: redlatch config --help says what can stand here,
# redlatch config show --origin what is read.

%s
# namespace = "prod"
# require = "distributed"

[defaults]
# ttl = "30s"
`

// firstStore is the line of the first configuration that says where locks are kept. Where nothing
// says it yet, it is where they are now.
func (a *app) firstStore() (string, error) {
	const example = `# store = "redis://redis-1:6379/0?password_file=/etc/redlatch/pw"`
	if a.storeGiven {
		if shown := redacted(a.storeFlag); a.storeFlag == "" || shown == notAURL {
			return "", usage("--store is not a store's URL; redlatch help store lists them")
		}
		return fmt.Sprintf("store = %q", a.storeFlag), nil
	}
	if a.storeConfigured() {
		return example, nil
	}
	if dir, err := localDir(); err == nil && os.Getenv(urlVariable) == "" {
		a.info("locks are kept in files in %s, which exclude this user's jobs on this host only: change store for others", dir)
		return example + fmt.Sprintf("\nstore = %q  # files of this user, on this host only", "file:"+dir), nil
	}
	return example, nil
}

// storeConfigured reports whether the environment or a file says where locks are kept, but for the file of --config, which is to be written.
func (a *app) storeConfigured() bool {
	named := a.configFlag
	a.configFlag = ""
	s, err := a.load()
	a.configFlag = named
	if err != nil {
		return false // the next command says what is wrong
	}
	_, said := s.lookup(keyStore, "")
	return said
}

func (a *app) initConfig() error {
	path := a.configFlag
	if path == "" {
		path = userConfigFile()
	}
	if path == "" {
		return badConfig("there is no directory for the user's configuration; name a file with --config")
	}
	store, err := a.firstStore()
	if err != nil {
		return err
	}
	err = os.MkdirAll(filepath.Dir(path), 0o700)
	var f *os.File
	if err == nil {
		f, err = os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	}
	if errors.Is(err, fs.ErrExist) {
		f := badConfig("%s is there already", path)
		f.next = "edit it: store = \"URL\" says where locks are kept"
		return f
	}
	if err == nil {
		_, err = fmt.Fprintf(f, firstConfig, store)
		if closed := f.Close(); err == nil {
			err = closed
		}
	}
	if err != nil {
		return badConfig("%v", err)
	}
	if a.json {
		a.document(a.out, configJSON{Schema: "redlatch.config/v1", Files: []configFile{{Path: path, Found: true}}, Values: []configuredSetting{}})
		return nil
	}
	fmt.Fprintln(a.out, path)
	return nil
}
