//go:build unix

package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"sync"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// The rows of the serve scenario.
const (
	cached     = "between reads"
	refreshing = "--refresh 100ms"
)

const (
	viewers     = 10
	viewerPause = 500 * time.Millisecond
)

// serving measures "redlatch serve" with n locks on Redis. The locks are not renewed, so between
// two reads any command that the server receives is caused by a viewer.
func serving(n int) scenario {
	columns := []metric{pageP99, scrapeP99, peakRSS, storeCommands, failed}
	return scenario{columns: columns, base: cached, maxRounds: 1, open: func(s server) ([]contender, error) {
		binary, err := buildCommand()
		if err != nil {
			return nil, err
		}
		with := func(refresh string) func(time.Duration) (figures, error) {
			return func(d time.Duration) (figures, error) {
				own, err := s.another(servertest.RedisConfig{})
				if err != nil {
					return nil, err
				}
				if err := leaveLocks(own, n); err != nil {
					return figures{failed: 1}, err
				}
				return measureServe(own, binary, refresh, n, min(10*d, 20*time.Second))
			}
		}
		return []contender{{cached, with("1h")}, {refreshing, with("100ms")}}, nil
	}}
}

// leaveLocks acquires n locks that outlast their client. They stay listed for at least 40 s.
func leaveLocks(s server, n int) error {
	client, err := openRedlatch(s.Addr())
	if err != nil {
		return err
	}
	defer client.Close()
	o := redlatch.Options{TTL: time.Hour, NoRenew: true, Confirm: true}
	_, err = parallel(n, 64, func(i int) error {
		held, err := client.(*redlatchLocker).locks.Lock(context.Background(), fmt.Sprint("hold/", i), o)
		if err == nil {
			held.Abandon()
		}
		return err
	})
	return err
}

func measureServe(s server, binary command, refresh string, n int, d time.Duration) (figures, error) {
	cmd := exec.Command(string(binary), "serve", "-q", "--listen", "127.0.0.1:0", "--refresh", refresh)
	cmd.Env, cmd.Stderr = binary.environment(s.URL()), os.Stderr
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	defer func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait() // "signal: killed" is expected
	}()
	url, err := bufio.NewReader(stdout).ReadString('\n')
	if err != nil {
		return nil, fmt.Errorf("reading the URL of serve: %w", err)
	}
	url = strings.TrimSpace(url)
	if err := waitForLocks(url, n); err != nil {
		return figures{failed: 1}, err
	}
	before := s.usage()
	f, err := view(url, binary, d)
	f[storeCommands] = float64(s.usage().commands - before.commands)
	return f, err
}

// waitForLocks waits for the first snapshot and checks that it has n locks.
func waitForLocks(url string, n int) error {
	for {
		switch text, err := fetch(url + "metrics"); {
		case err != nil:
			return err
		case strings.Contains(text, fmt.Sprintf("redlatch_holders{name=\"hold/*\"} %d\n", n)):
			return nil
		case text != "":
			return fmt.Errorf("serve does not report %d locks:\n%s", n, text)
		}
		time.Sleep(20 * time.Millisecond)
	}
}

// view has each viewer load the list of locks, a search and the metrics repeatedly for d.
func view(url string, binary command, d time.Duration) (figures, error) {
	var mu sync.Mutex
	latencies, f := map[metric][]time.Duration{}, figures{}
	end := time.Now().Add(d)
	failures, err := parallel(viewers, viewers, func(viewer int) error {
		time.Sleep(viewerPause * time.Duration(viewer) / viewers)
		for ; time.Now().Before(end); time.Sleep(viewerPause) {
			for path, m := range map[string]metric{"": pageP99, "?q=99": pageP99, "metrics": scrapeP99} {
				start := time.Now()
				if _, err := fetch(url + path); err != nil {
					return err
				}
				mu.Lock()
				latencies[m] = append(latencies[m], time.Since(start))
				mu.Unlock()
			}
			if viewer == 0 {
				rss, err := largestRSS(binary)
				if err != nil {
					return err
				}
				f[peakRSS] = max(f[peakRSS], rss)
			}
		}
		return nil
	})
	f[failed] = failures
	for m, values := range latencies {
		f[m] = percentile(values, 0.99)
	}
	return f, err
}

func fetch(url string) (string, error) {
	client := http.Client{Timeout: time.Minute}
	resp, err := client.Get(url)
	if err != nil {
		return "", err
	}
	defer func() { _ = resp.Body.Close() }()
	if resp.StatusCode != http.StatusOK {
		return "", fmt.Errorf("GET %s: %s", url, resp.Status)
	}
	body, err := io.ReadAll(resp.Body)
	return string(body), err
}
