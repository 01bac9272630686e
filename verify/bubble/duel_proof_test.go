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

// go test ./verify/bubble -run TestMiniredisIsTheModel -sequences 100000 -timeout 2h is the long form.
var sequences = flag.Int("sequences", 150, "sequences of calls that miniredis and the model are compared by")

// What a bubble shows is worth as much as miniredis is like Redis. The duel of redisstore, by
// which a real server and the model of verify/sim are one, is fought against it too.
func TestMiniredisIsTheModel(t *testing.T) {
	m := miniredis.RunT(t)
	shown := time.Now()
	err := m.Server().Register("CLOCK", func(c *server.Peer, _ string, args []string) {
		us, err := strconv.ParseInt(args[0], 10, 64)
		if err != nil {
			c.WriteError(err.Error())
			return
		}
		// Redis keeps an end as a time in milliseconds, miniredis as what is left.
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
		t.Errorf("the duel was not fought:\n%s", out)
	}
}
