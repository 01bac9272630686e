//go:build unix

package e2e

import (
	"encoding/json"
	"html"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/jobstate"
)

// notification runs a crontab command, and returns the text that it posts, if any.
func notification(t *testing.T, command, store string) string {
	t.Helper()
	messages := make(chan string, 1)
	hook := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		var message struct{ Text string }
		if err := json.Unmarshal(body, &message); err != nil {
			t.Errorf("%v in %q", err, body)
		}
		messages <- message.Text
	}))
	defer hook.Close()
	cmd := exec.CommandContext(t.Context(), "sh", "-c", strings.ReplaceAll(command, "/usr/local/bin/redlatch", binary))
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + t.TempDir(), urlVariable + "=" + store, "NOTIFY_URL=" + hook.URL}
	if out, err := cmd.CombinedOutput(); err != nil || len(out) > 0 {
		t.Fatalf("%s: %v, %q", command, err, out)
	}
	select {
	case message := <-messages:
		return message
	default:
		return ""
	}
}

// The line comes from docs/operations/monitoring.md.
func TestCrontabLineNotifies(t *testing.T) {
	t.Parallel()
	lines := regexp.MustCompile(`(?m)^\*/10 \* \* \* \* ([^%\n]*)$`).FindAllStringSubmatch(contentsOf(t, "../../../docs/operations/monitoring.md"), -1)
	if len(lines) != 1 || !strings.Contains(lines[0][1], "application/json") {
		t.Fatalf("docs/operations/monitoring.md has the crontab lines %q; want one that posts JSON, without a %%, where cron would cut it", lines)
	}
	command, store := lines[0][1], "file:"+t.TempDir()
	wantContains(t, notification(t, command, store), "no recorded runs")
	recordRuns(t, store, "report", jobstate.Expectation{Every: time.Hour}, jobstate.Run{Outcome: jobstate.Succeeded})
	if message := notification(t, command, store); message != "" {
		t.Errorf("a healthy job caused the message %q", message)
	}

	recordRuns(t, store, "report", jobstate.Expectation{}, jobstate.Run{Outcome: jobstate.Failed, Reason: "it's \"full\"\nsince $(date)"})
	recordRuns(t, store, "crashed", jobstate.Expectation{}, jobstate.Run{Fence: 1, Outcome: jobstate.Running})
	start(t, store, "run", "--keep-output", "backup", "sh", "-c", `printf 'dumping\n%s\n\n' "$0"; exit 1`, `cannot write "C:\dump": 100% <full>`).want(1)
	message := notification(t, command, store)
	page := html.UnescapeString(startExporter(t, store).waitForText("jobs", "backup"))
	for _, cause := range []string{`it's "full" since $(date)`, "Abandoned: its process or host died", `Exit code 1: cannot write "C:\dump": 100% <full>`} {
		wantContains(t, page, cause)
		wantContains(t, message, cause)
	}
	if n := strings.Count(message, "\n"); n != 3 {
		t.Errorf("the message has %d line breaks, want one before each job: %q", n, message)
	}
}
