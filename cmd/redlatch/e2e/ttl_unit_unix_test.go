//go:build unix

package e2e

import (
	"os"
	"strconv"
	"strings"
	"testing"
)

// A TTL that was copied from Redis's PX would keep a crashed host's lock for hours.
func TestRenewedTTLThatLooksLikeMillisecondsIsRejected(t *testing.T) {
	t.Parallel()
	for source, test := range map[string]struct {
		command, variable, file string
		code                    int
	}{
		"run":       {command: "run --ttl 30000 x -- true", code: codeUsage},
		"once":      {command: "once --every 1h --ttl 30000 x -- true", code: codeUsage},
		"elect":     {command: "elect --once --ttl 30000 x -- true", code: codeUsage},
		"--for-pid": {command: "acquire --ttl 30000 --for-pid " + strconv.Itoa(os.Getpid()) + " x", code: codeUsage},
		"URL":       {command: "run --store " + shared.URL() + "?ttl=30000 x -- true", code: codeUsage},
		"variable":  {command: "run x -- true", variable: "REDLATCH_TTL=30000", code: codeConfig},
		"file":      {command: "run x -- true", file: "[defaults]\nttl = 30000", code: codeConfig},
	} {
		t.Run(source, func(t *testing.T) {
			t.Parallel()
			env := configured(t, test.file, urlVariable+"=file:"+t.TempDir())
			env = append(env, strings.Fields(test.variable)...)
			printed := startEnv(t, env, strings.Fields(test.command)...).want(test.code).err.String()
			wantContains(t, printed, "30000 looks like milliseconds", "write 30000ms, or 30000s if you mean 8h20m")
		})
	}
}

func TestLongTTLIsAcceptedWithAUnitOrWithoutRenewal(t *testing.T) {
	t.Parallel()
	store := "file:" + t.TempDir()
	start(t, store, "run", "--ttl", "30000s", "x", "--", "true").want(0)
	start(t, store, "run", "--ttl", "3600", "x", "--", "true").want(0)
	start(t, store, "acquire", "--ttl", "7200", "x").want(0)
}
