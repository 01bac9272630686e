//go:build unix

package servertest

import (
	"errors"
	"os"
	"os/exec"
	"strings"
	"testing"
)

func TestFailureOutsideATestIsReportedInOneLine(t *testing.T) {
	t.Parallel()
	const failureEnv = "SERVERTEST_FAILURE"
	failures := map[string]struct {
		cause func() error
		want  string
	}{
		"a server does not restart": {want: "redis-server failed to start", cause: func() error {
			s, err := StartRedis(t.Context(), RedisConfig{})
			if err == nil {
				s.Restart("--unknown-option")
			}
			return err
		}},
		"a sentinel is down": {want: "redis.sock", cause: func() error {
			r, err := StartReplicated(t.Context(), ReplicatedConfig{Replicas: 1, Sentinels: 1})
			if err == nil {
				r.Sentinels[0].Kill()
				r.Master()
			}
			return err
		}},
		"a server does not start": {want: "redis-server failed to start", cause: func() error {
			alone, _ := Alone()
			Redis(alone, RedisConfig{Args: []string{"--unknown-option"}})
			return nil
		}},
	}
	if name := os.Getenv(failureEnv); name != "" {
		t.Fatalf("the program continued; setup error: %v", failures[name].cause())
	}
	for name, failure := range failures {
		cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), failureEnv+"="+name)
		output, err := cmd.CombinedOutput()
		if status, ok := errors.AsType[*exec.ExitError](err); !ok || status.ExitCode() != 2 {
			t.Errorf("%s: the program ended with %v, want exit code 2", name, err)
		}
		if text := string(output); strings.Count(text, "\n") != 1 || !strings.Contains(text, failure.want) {
			t.Errorf("%s: the output is not one line with %q:\n%s", name, failure.want, text)
		}
	}
}
