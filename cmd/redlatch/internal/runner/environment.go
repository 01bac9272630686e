package runner

import (
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/config"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/view"
	"github.com/redlatch/redlatch/internal/storeurl"
)

// environment returns the command's environment, with the store's credentials removed and the
// lock's details added.
func (r *job) environment(held *redlatch.Held) []string {
	set := map[string]string{}
	if !r.o.noEnv && held != nil {
		set = map[string]string{
			config.EnvHeld:    "1",
			"REDLATCH_LOCK":   r.name,
			"REDLATCH_FENCE":  strconv.FormatUint(held.Fence(), 10),
			"REDLATCH_LEASE":  held.Token(),
			"REDLATCH_OWNER":  view.TokenOwner(held.Token()),
			"REDLATCH_TTL_MS": strconv.FormatInt(r.o.TTL.Milliseconds(), 10),
		}
	}
	if !r.o.noEnv && held != nil && held.Degraded() != nil {
		set["REDLATCH_DEGRADED"] = "1"
	}
	// Keep the URL without its password, so that a nested redlatch is denied instead of silently
	// using a different store.
	if !r.o.noEnv && !r.store.IsDefault {
		set[config.EnvURL] = storeurl.Bare(r.store.URL)
	}
	if own, there := os.LookupEnv(config.EnvURL); r.o.noEnv && there {
		set[config.EnvURL] = storeurl.Bare(own)
	}
	if !r.o.noEnv && r.store.Namespace != "" {
		set[config.EnvNames[config.KeyNamespace]] = strings.TrimSuffix(r.store.Namespace, "/")
	}
	env := slices.DeleteFunc(os.Environ(), func(entry string) bool {
		key, _, _ := strings.Cut(entry, "=")
		_, replaced := set[key]
		// The locks of nested runs are not jobs with this job's schedule.
		return replaced || key == config.EnvNames["expect"] || slices.Contains(r.store.SecretEnv, key)
	})
	for key, value := range set {
		env = append(env, key+"="+value)
	}
	return env
}
