//go:build unix

// Command bench compares redlatch with raw commands and other libraries, on servers that it starts.
// Other load on the machine affects every figure, so compare ratios within one run.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"regexp"
	"runtime/pprof"
	"time"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// A plan holds the command-line flags.
type plan struct {
	only    string
	each    time.Duration
	rounds  int
	json    bool
	goals   bool
	write   bool
	profile string
}

func main() {
	runIfChild()
	var p plan
	flag.StringVar(&p.only, "only", "", "measure the scenarios whose name matches this `regexp`")
	flag.DurationVar(&p.each, "for", 500*time.Millisecond, "duration of one round of one client")
	flag.IntVar(&p.rounds, "rounds", 7, "number of rounds per client")
	flag.BoolVar(&p.json, "json", false, "print JSON")
	flag.BoolVar(&p.goals, "goals", false, "exit with 1 if a goal is missed")
	flag.BoolVar(&p.write, "write", false, "measure only the published scenarios, and update their tables and the chart")
	flag.StringVar(&p.profile, "cpuprofile", "", "write a CPU profile to `file`")
	flag.Parse()
	if err := p.run(); err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

var errMissed = errors.New("a goal was missed")

func (p plan) run() error {
	chosen, err := regexp.Compile(p.only)
	if err != nil {
		return err
	}
	if p.profile != "" {
		file, err := os.Create(p.profile)
		if err != nil {
			return err
		}
		defer file.Close()
		if err := pprof.StartCPUProfile(file); err != nil {
			return err
		}
		defer pprof.StopCPUProfile()
	}
	redis, err := servertest.StartRedis(context.Background(), servertest.RedisConfig{})
	if err != nil {
		return err
	}
	defer redis.Close()
	defer removeCommand()
	r := report{Machine: machine(redis), Run: fmt.Sprintf("%d rounds of %v", p.rounds, p.each)}
	for _, s := range catalog() {
		unpublished := p.write && !isPublished(s.name)
		if unpublished || !chosen.MatchString(s.name) {
			continue
		}
		fmt.Fprintln(os.Stderr, time.Now().Format(time.TimeOnly), s.name)
		result, err := s.run(server{RedisServer: redis, addr: redis.Addr()}, p.rounds, p.each)
		if err != nil {
			return err
		}
		r.add(result)
	}
	if p.json {
		err = json.NewEncoder(os.Stdout).Encode(r)
	} else {
		_, err = fmt.Print(r)
	}
	if err == nil && p.write {
		err = r.publish(".")
	}
	if err == nil && p.goals && r.missed() {
		err = errMissed
	}
	return err
}
