//go:build unix

// Package stampede tests a cache stampede from many processes on a real server.
package stampede

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redlatch/redlatch/flight"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/verify/client"
)

const member = "REDLATCH_TEST_CALLERS" // set in subprocesses to the server address

func TestMain(m *testing.M) {
	if addr := os.Getenv(member); addr != "" {
		if err := serve(addr, os.Stdin, os.Stdout); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	os.Exit(m.Run())
}

// serve requests the value from many goroutines for each input line and prints their results.
func serve(addr string, in io.Reader, out io.Writer) error {
	c, err := client.NewUnhurried(addr, "callers")
	if err != nil {
		return err
	}
	defer c.Close()
	group, err := flight.New(c.Locks, flight.Options{})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()

	// The load blocks until every caller has started, so that all of them miss the cache.
	load := func(ctx context.Context) (string, error) {
		round, err := c.Redis.Incr(ctx, "loads").Result()
		for err == nil {
			var asked int64
			asked, err = c.Redis.Get(ctx, "asked").Int64()
			if asked == round*processes*callers {
				return fmt.Sprint("v", round), nil
			}
			if err == nil {
				err = client.Pause(ctx, time.Millisecond)
			}
		}
		return "", err
	}

	for lines := bufio.NewScanner(in); lines.Scan(); {
		got := make([]string, callers)
		var work sync.WaitGroup
		for i := range got {
			work.Go(func() {
				err := c.Redis.Incr(ctx, "asked").Err()
				if err == nil {
					got[i], err = group.Do(ctx, "top10", time.Hour, load)
				}
				if err != nil {
					got[i] = strings.ReplaceAll(err.Error(), "\n", " ")
				}
			})
		}
		work.Wait()
		for _, value := range got {
			fmt.Fprintln(out, value)
		}
	}
	return nil
}

func TestOnlyOneProcessLoads(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, servertest.RedisConfig{})
	ins, outs := make([]io.WriteCloser, processes), make([]*bufio.Scanner, processes)
	var started []*exec.Cmd
	defer func() {
		for p := range started {
			ins[p].Close()
		}
		for _, c := range started {
			if err := c.Wait(); err != nil {
				t.Error(err)
			}
		}
	}()
	for p := range processes {
		c := exec.Command(os.Args[0])
		c.Env = append(os.Environ(), member+"="+server.Addr())
		c.Stderr = os.Stderr
		in, err := c.StdinPipe()
		if err != nil {
			t.Fatal(err)
		}
		out, err := c.StdoutPipe()
		if err != nil {
			t.Fatal(err)
		}
		if err := c.Start(); err != nil {
			t.Fatal(err)
		}
		started = append(started, c)
		ins[p], outs[p] = in, bufio.NewScanner(out)
	}

	here, err := client.NewUnhurried(server.Addr(), "test")
	if err != nil {
		t.Fatal(err)
	}
	defer here.Close()
	group, err := flight.New(here.Locks, flight.Options{})
	if err != nil {
		t.Fatal(err)
	}
	for round := 1; round <= rounds; round++ {
		for _, in := range ins {
			fmt.Fprintln(in, "all")
		}
		want := fmt.Sprint("v", round)
		for p, out := range outs {
			for range callers {
				if !out.Scan() {
					t.Fatalf("process %d ended: %v", p, out.Err())
				}
				if out.Text() != want {
					t.Errorf("round %d, process %d: %q, want %q", round, p, out.Text(), want)
				}
			}
		}
		if loads, err := here.Redis.Get(t.Context(), "loads").Int(); err != nil || loads != round {
			t.Fatalf("%d loads in %d rounds, %v", loads, round, err)
		}
		if err := group.Forget(t.Context(), "top10", time.Hour); err != nil {
			t.Fatal(err)
		}
	}
}
