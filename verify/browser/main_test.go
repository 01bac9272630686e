package browser

import (
	"bufio"
	"cmp"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

const token = "browser-test-token-0123456789"

var (
	binary   string
	chromium context.Context
)

func TestMain(m *testing.M) {
	os.Exit(servertest.ForAll(m, func(t testing.TB) {
		dir, err := os.MkdirTemp("", "browser")
		check(t, err)
		t.Cleanup(func() { os.RemoveAll(dir) })
		binary = filepath.Join(dir, "redlatch")
		if out, err := exec.Command("go", "build", "-ldflags=-s", "-o", binary, "../../cmd/redlatch").CombinedOutput(); err != nil {
			t.Fatalf("go build: %v\n%s", err, out)
		}
		startChromium(t, dir)
	}))
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatalf("%v", err)
	}
}

func startChromium(t testing.TB, dir string) {
	allocator, stop := chromedp.NewExecAllocator(context.Background(), append(chromedp.DefaultExecAllocatorOptions[:],
		chromedp.ExecPath(cmp.Or(os.Getenv("CHROMIUM"), "chromium")),
		chromedp.UserDataDir(filepath.Join(dir, "profile")),
		chromedp.Env("XDG_CONFIG_HOME="+dir, "XDG_CACHE_HOME="+dir),
		chromedp.StartTimeout(3*servertest.Patience),
		chromedp.DisableGPU,
		chromedp.Flag("no-sandbox", os.Geteuid() == 0), // the sandbox does not start as root
		chromedp.Flag("allow-pre-commit-input", true),  // do not drop keys before the first paint
		chromedp.Flag("disable-back-forward-cache", true),
		// These start processes or rebuild frames, which only costs time here.
		chromedp.Flag("disable-features", "Translate,RenderDocument,SpareRendererForSitePerProcess,WebUIOmniboxPopup,WebUIOmniboxAimPopup"),
		// The defaults disable background networking and sync. These keep the rest on loopback.
		chromedp.Flag("disable-quic", true),
		chromedp.Flag("disable-component-update", true),
		chromedp.Flag("no-proxy-server", true),
		chromedp.Flag("host-resolver-rules", "MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"),
	)...)
	t.Cleanup(stop)
	chromium, stop = chromedp.NewContext(allocator) //nolint:fatcontext // set once
	t.Cleanup(stop)
	check(t, chromedp.Do(chromium))
	t.Cleanup(func() { _ = chromedp.Cancel(chromium) }) // if a clean exit fails, stop kills it
}

// command returns a redlatch command that ignores the user's environment.
func command(t *testing.T, args ...string) *exec.Cmd {
	cmd := exec.Command(binary, args...)
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + t.TempDir()}
	cmd.Stderr = t.Output()
	return cmd
}

// serve starts redlatch serve and returns its URL, which ends in a slash.
func serve(t *testing.T, args ...string) string {
	cmd := command(t, append([]string{"serve", "--listen", "127.0.0.1:0", "--refresh", "200ms"}, args...)...)
	stdout, err := cmd.StdoutPipe()
	check(t, err)
	check(t, cmd.Start())
	// A tab opened later closes first, so it logs no connection errors.
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	line, err := bufio.NewReader(stdout).ReadString('\n')
	check(t, err)
	return strings.TrimRight(line, "/\n") + "/"
}

func serveWritable(t *testing.T, args ...string) string {
	file := filepath.Join(t.TempDir(), "token")
	check(t, os.WriteFile(file, []byte(token), 0o600))
	return serve(t, append(args, "--allow-write", "--token-file", file)...)
}
