// Package config loads settings from configuration files, profiles and the environment.
package config

import (
	"path"
	"strings"

	"github.com/spf13/pflag"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/exit"
)

// What can be set besides the flags of a command, which stand below [defaults] and
// [locks."PATTERN"] with _ for - in their names.
const (
	KeyStore     = "store"
	KeyNamespace = "namespace"
	keyRequire   = "require"
	KeyAuditLog  = "audit_log"
	KeyTemplate  = "key_template"
)

var GlobalKeys = []string{KeyStore, KeyNamespace, KeyTemplate, keyRequire, KeyAuditLog}

// EnvNames are the environment's names of what can be set.
var EnvNames = map[string]string{
	KeyStore: EnvURL, KeyNamespace: "REDLATCH_NAMESPACE", KeyTemplate: "REDLATCH_KEY_TEMPLATE", KeyAuditLog: "REDLATCH_AUDIT_LOG",
	"ttl": "REDLATCH_TTL", "wait": "REDLATCH_WAIT", "owner": "REDLATCH_OWNER", "label": "REDLATCH_LABELS",
}

const (
	envConfig  = "REDLATCH_CONFIG"
	envProfile = "REDLATCH_PROFILE"
)

// Setting is a value and where it comes from. A flag that may be repeated has several.
type Setting struct {
	Values []string
	Origin string
}

func (s Setting) Text() string { return strings.Join(s.Values, ",") }

// Settings is what the files and the environment say; flags stand above it.
type Settings struct {
	Values map[string]Setting
	rules  []rule // in order: the last one that matches wins
	Files  []File
	flags  map[string]*pflag.Flag // used only to validate values
}

// rule is what a file says about the locks that a pattern matches.
type rule struct {
	pattern string
	values  map[string]Setting
}

// Lookup is what one lock's command is to go by; what all go by, if there is no name.
func (s *Settings) Lookup(key, name string) (Setting, bool) {
	v, ok := s.Values[key]
	if ok && v.Origin == EnvNames[key] {
		return v, true // the environment stands above the files
	}
	for _, r := range s.rules {
		if hit, err := path.Match(r.pattern, name); err == nil && hit && name != "" {
			if ruled, has := r.values[key]; has {
				v, ok = ruled, true
			}
		}
	}
	return v, ok
}

func (s *Settings) Global(key string) string { return s.Values[key].Text() }

// distributed is what require can ask for: a store that excludes other hosts.
const distributed = "distributed"

// EnvURL says where the locks are kept if --store does not.
const EnvURL = "REDLATCH_URL"

// Variables that describe a held lock. run and acquire --export set them.
const (
	EnvLease = "REDLATCH_LEASE"
	EnvLock  = "REDLATCH_LOCK"
	EnvHeld  = "REDLATCH_HELD"
)

// CheckLocal refuses what does not exclude other hosts, where that is required.
func (s *Settings) CheckLocal(what string) error {
	if s.Global(keyRequire) != distributed {
		return nil
	}
	return exit.Configf("%s, and %s requires one that excludes other hosts", what, s.Values[keyRequire].Origin)
}
