package e2e

import (
	"crypto/rand"
	"log"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/process"
	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// binary and sharedRedis are provided by .ci/windows.
var binary, sharedRedis = os.Getenv("REDLATCH_TEST_BINARY"), os.Getenv("REDLATCH_TEST_REDIS")

func TestMain(m *testing.M) {
	playRole()
	if binary == "" || sharedRedis == "" {
		log.Fatal("set REDLATCH_TEST_BINARY and REDLATCH_TEST_REDIS, or use .ci/windows go")
	}
	process.EnableCtrlC() // a CI runner may have disabled it
	servertest.DefaultParallel(4)
	os.Exit(m.Run())
}

// environ returns the environment without the developer's configuration, and with the given additions.
// PATH omits Git's programs, because its echo.exe would replace the built-in command.
func environ(more ...string) []string {
	env := slices.DeleteFunc(os.Environ(), func(entry string) bool {
		name, _, _ := strings.Cut(strings.ToUpper(entry), "=")
		return strings.HasPrefix(name, "RED") || name == "SHELL"
	})
	return slices.Concat(env, []string{`APPDATA=C:\nowhere`, `XDG_CONFIG_HOME=C:\nowhere`, "PATH=" + os.Getenv("SystemRoot") + `\System32`}, more)
}

// start starts redlatch on the store.
func start(t *testing.T, store string, args ...string) *proc {
	t.Helper()
	return startEnv(t, environ(urlVariable+"="+store), args...)
}

// redisURL returns the URL of an empty store on the shared server.
func redisURL(*testing.T) string { return sharedRedis + "?prefix=" + rand.Text() + ":" }

// eachNotifier runs a test on Redis and on files.
func eachNotifier(t *testing.T, test func(t *testing.T, store string)) {
	t.Run("redis", func(t *testing.T) { t.Parallel(); test(t, redisURL(t)) })
	t.Run("file", func(t *testing.T) { t.Parallel(); test(t, "file:"+t.TempDir()) })
}
