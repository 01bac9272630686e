//go:build unix

// Command mutants removes redlatch's safeguards one at a time, in a copy of the tree, and reports
// the removals that no test detects.
//
//	go run ./verify/cmd/mutants                  # all: about half an hour on 2 cores
//	go run ./verify/cmd/mutants -only 'ticket'   # those whose name or rule matches
//	go run ./verify/cmd/mutants -list
//
// It exits with 1 if a mutant survives. It assumes that the unmodified code passes the tests.
package main

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/redlatch/redlatch/verify/mutants"
)

func main() {
	only := flag.String("only", "", "regular expression; only mutants whose name, rule or file matches")
	list := flag.Bool("list", false, "list the mutants and exit")
	workers := flag.Int("workers", 2, "mutants at a time, each on its own copy of the tree")
	limit := flag.Duration("limit", 2*time.Minute, "test timeout per mutant")
	budget := flag.Duration("for", 0, "start no more mutants after this time (default: no limit)")
	seed := flag.Uint64("seed", 0, "shuffle the mutants with this seed (default: listed order)")
	flag.Parse()
	pattern, err := regexp.Compile(*only)
	if err != nil {
		fail(err)
	}
	root, err := rootDir()
	if err != nil {
		fail(err)
	}
	tree, err := mutants.Open(root)
	if err != nil {
		fail(err)
	}
	files := tree.Marks()
	var chosen []mutants.Mutant
	for _, m := range mutants.All() {
		if pattern.MatchString(m.Name) || pattern.MatchString(m.Rule) || pattern.MatchString(files[m.Mark]) {
			chosen = append(chosen, m)
		}
	}
	if *list {
		for _, m := range chosen {
			fmt.Printf("%-16s %-60s %s\n", m.Rule, m.Name, files[m.Mark])
		}
		return
	}
	if *seed != 0 {
		random := rand.New(rand.NewPCG(*seed, 0))
		random.Shuffle(len(chosen), func(i, j int) { chosen[i], chosen[j] = chosen[j], chosen[i] })
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	var over <-chan time.Time
	if *budget > 0 {
		over = time.After(*budget)
	}
	tried, survived := runMutants(ctx, over, root, chosen, *workers, *limit)
	if survived > 0 {
		fmt.Printf("%d of %d mutants survived\n", survived, tried)
		os.Exit(1)
	}
	fmt.Printf("all %d mutants were killed\n", tried)
}

func fail(err error) {
	fmt.Fprintln(os.Stderr, "mutants:", err)
	os.Exit(2)
}

// rootDir returns the directory of go.work.
func rootDir() (string, error) {
	out, err := exec.CommandContext(context.Background(), "go", "env", "GOWORK").Output()
	if err != nil {
		return "", err
	}
	work := strings.TrimSpace(string(out))
	if work == "" || work == "off" {
		return "", fmt.Errorf("no go.work: run it inside the repository")
	}
	return filepath.Dir(work), nil
}

// runMutants starts mutants until over fires, and aborts running ones when ctx ends. Mutants that
// cannot be tested count as survivors.
func runMutants(ctx context.Context, over <-chan time.Time, root string, chosen []mutants.Mutant, workers int, limit time.Duration) (tried, survived int) {
	todo := make(chan mutants.Mutant)
	var mu sync.Mutex
	var work sync.WaitGroup
	for range min(workers, len(chosen)) {
		work.Go(func() {
			dir, err := copyTree(root)
			if err != nil {
				fail(err)
			}
			defer os.RemoveAll(dir)
			tree, err := mutants.Open(dir)
			if err != nil {
				fail(err)
			}
			for m := range todo {
				began := time.Now()
				verdict, killed := try(ctx, dir, tree, m, limit)
				if ctx.Err() != nil {
					continue
				}
				mu.Lock()
				tried++
				fmt.Printf("%-9s %5.1fs  [%s] %s: %s\n", map[bool]string{true: "killed", false: "SURVIVED"}[killed],
					time.Since(began).Seconds(), m.Rule, m.Name, verdict)
				if !killed {
					survived++
				}
				mu.Unlock()
			}
		})
	}
	for _, m := range chosen {
		select {
		case todo <- m:
			continue
		case <-over:
		case <-ctx.Done():
		}
		break
	}
	close(todo)
	work.Wait()
	return tried, survived
}

// try tests one mutant. A compile error does not count as a kill.
func try(ctx context.Context, dir string, tree *mutants.Tree, m mutants.Mutant, limit time.Duration) (verdict string, killed bool) {
	undo, err := tree.Apply(m)
	if err != nil {
		return err.Error(), false
	}
	defer func() {
		if err := undo(); err != nil {
			fail(err)
		}
	}()
	ctx, cancel := context.WithTimeout(ctx, limit+time.Minute) // let go test time out first, because it names the hung test
	defer cancel()
	cmd := exec.CommandContext(ctx, "go", "test", "-vet=off", "-tags", "proof", "-count=1", "-failfast", "-timeout", limit.String(), "-run", m.Run, ".")
	cmd.Dir = filepath.Join(dir, filepath.FromSlash(m.Dir))
	out, err := cmd.CombinedOutput()
	switch {
	case bytes.Contains(out, []byte("[build failed]")), bytes.Contains(out, []byte("[setup failed]")):
		return "does not compile: " + firstLine(out, ".go:"), false
	case bytes.Contains(out, []byte("[no tests to run]")):
		return "no test matches " + m.Run, false
	case ctx.Err() != nil:
		return "timed out before the test finished", false
	case err == nil:
		return m.Run + " passes in " + m.Dir, false
	}
	if output := firstLine(out, "--- FAIL:"); output != "" {
		return output, true
	}
	// A panic or a timeout. Go lists hung tests after "running tests:".
	return firstLine(out, "panic: ") + " " + firstLine(out, "	Test"), true
}

func firstLine(out []byte, with string) string {
	for line := range strings.Lines(string(out)) {
		if strings.Contains(line, with) {
			return strings.TrimSpace(line)
		}
	}
	return ""
}

// copyTree copies root, without the .git directory, to a temporary directory.
func copyTree(root string) (string, error) {
	dir, err := os.MkdirTemp("", "redlatch-mutants")
	if err != nil {
		return "", err
	}
	return dir, filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		rel, err := filepath.Rel(root, path)
		if err != nil {
			return err
		}
		to := filepath.Join(dir, rel)
		switch {
		case d.IsDir() && (d.Name() == ".git" || rel == "python"): // python has no Go code, but large build outputs
			return filepath.SkipDir
		case d.IsDir():
			return os.MkdirAll(to, 0o700)
		case !d.Type().IsRegular():
			return nil
		}
		text, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		return os.WriteFile(to, text, 0o600)
	})
}
