package config

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/BurntSushi/toml"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/exit"
	"github.com/redlatch/redlatch/internal/input"
	"github.com/redlatch/redlatch/internal/storeurl"
	"github.com/redlatch/redlatch/lease"
)

type File struct {
	Path     string `json:"path"`
	Found    bool   `json:"found"`
	required bool   // it was named: then it must be there
}

// read parses one file. What is not there says nothing, unless it was named. patterns
// are those of its rules.
func (f *File) read(o Options) (doc map[string]any, patterns []string, err error) {
	text, err := input.File(f.Path)
	if errors.Is(err, fs.ErrNotExist) && !f.required {
		return nil, nil, nil
	}
	if err != nil {
		refused := exit.Configf("%v", err)
		if errors.Is(err, fs.ErrPermission) && !f.required {
			explainForeignHome(refused, os.Getenv("HOME"))
			if o.SkipUnreadable {
				o.Warn("%s; %s", refused.Message, refused.Hint)
				return nil, nil, nil
			}
		}
		return nil, nil, refused
	}
	f.Found = true
	if err := cmp.Or(input.CheckText(f.Path, text), input.CheckTOML(f.Path, text)); err != nil {
		return nil, nil, exit.Configf("%v", err)
	}
	about, err := toml.Decode(text, &doc)
	var bad toml.ParseError
	switch {
	case errors.As(err, &bad) && urlNear(text, bad.Position.Line):
		// What is wrong with a URL is not shown: it may be the password.
		return nil, nil, exit.Configf("%s: line %d: this is not TOML; texts stand in quotes", f.Path, bad.Position.Line)
	case errors.As(err, &bad):
		return nil, nil, exit.Configf("%s: line %d: %s", f.Path, bad.Position.Line, lease.Printable(bad.Message))
	case err != nil:
		return nil, nil, exit.Configf("%s is not TOML", f.Path)
	}
	f.warnExposedPassword(o, doc)
	for _, key := range about.Keys() { // in the order of the file
		if len(key) > 1 && key[0] == "locks" && !slices.Contains(patterns, key[1]) {
			patterns = append(patterns, key[1])
		}
	}
	return doc, patterns, nil
}

// warnExposedPassword tells of a password that everybody on the host can read.
func (f *File) warnExposedPassword(o Options, doc map[string]any) {
	info, err := os.Stat(f.Path)
	if err != nil || info.Mode().Perm()&0o004 == 0 || !hasUnixModes {
		return
	}
	raws := []any{doc[KeyStore]}
	if profiles, ok := doc["profile"].(map[string]any); ok {
		for _, p := range profiles {
			if p, ok := p.(map[string]any); ok {
				raws = append(raws, p[KeyStore])
			}
		}
	}
	for _, raw := range raws {
		text, _ := raw.(string)
		if u, err := storeurl.Parse(text); err == nil && u.Inline() {
			o.Warn("%s has a password in it and everybody on this host can read it: chmod 600, or ?password_file=", f.Path)
			return
		}
	}
}

// Files are the files that are read, in order; one that was named is the last.
func Files(named string) []File {
	var files []File
	if dir := systemConfigDir(); dir != "" {
		files = append(files, File{Path: filepath.Join(dir, "config.toml")})
	}
	if path := UserFile(); path != "" {
		files = append(files, File{Path: path})
	}
	if named == "" {
		named = input.Value(os.Getenv(envConfig))
	}
	if named != "" {
		files = append(files, File{Path: named, required: true})
	}
	return files
}

func UserFile() string {
	dir, err := os.UserConfigDir()
	if err != nil {
		return ""
	}
	return filepath.Join(dir, "redlatch", "config.toml")
}

// explainForeignHome adds to a file that this user may not read that HOME is another user's: it stays as it
// was where a process gives up its rights.
func explainForeignHome(f *exit.Error, home string) {
	info, err := os.Stat(home)
	if err != nil {
		return
	}
	if owner, me := fileOwner(info), os.Geteuid(); owner != me {
		f.Message += fmt.Sprintf("; HOME is %s, which belongs to user %d, and this is user %d", home, owner, me)
		f.Hint = "set HOME to this user's own directory, or to / if there is none"
	}
}

// urlNear reports whether a line, or one beside it, has a URL.
func urlNear(text string, line int) bool {
	lines := strings.Split(text, "\n")
	from, to := max(line-2, 0), min(line+1, len(lines))
	return from >= to || strings.Contains(strings.Join(lines[from:to], ""), ":")
}
