//go:build proof

package bubble

import (
	"flag"
	"fmt"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/alicebob/miniredis/v2/server"
)

// For a long run, pass -sequences 100000 -timeout 2h.
var sequences = flag.Int("sequences", 150, "number of call sequences to compare between miniredis and the model")

// These tests are valid only if miniredis behaves like Redis. Run redisstore's differential test,
// which compares a server with internal/testing/redismodel, against miniredis.
func TestMiniredisMatchesModel(t *testing.T) {
	m := miniredis.RunT(t)
	shown := time.Now()
	err := m.Server().Register("CLOCK", func(c *server.Peer, _ string, args []string) {
		us, err := strconv.ParseInt(args[0], 10, 64)
		if err != nil {
			c.WriteError(err.Error())
			return
		}
		// Redis stores an absolute expiry in milliseconds; miniredis stores the remaining TTL.
		m.FastForward(time.Duration(us/1000-shown.UnixMilli()) * time.Millisecond)
		shown = time.UnixMicro(us)
		m.SetTime(shown)
		c.WriteOK()
	})
	if err != nil {
		t.Fatal(err)
	}
	out, err := exec.CommandContext(t.Context(), "go", "test", "-C", "../../redisstore", "-count=1", "-v", "-timeout=2h", "-run=^TestTheScriptsAreTheModel$",
		"-against="+m.Addr(), fmt.Sprintf("-sequences=%d", *sequences), ".").CombinedOutput()
	if err != nil {
		t.Fatalf("%v:\n%s", err, out)
	}
	if !strings.Contains(string(out), fmt.Sprintf(": %d sequences: ", *sequences)) {
		t.Errorf("the differential test did not run:\n%s", out)
	}
}
