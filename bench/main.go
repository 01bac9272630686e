//go:build unix

// Command bench measures what locks cost with redlatch, with bare commands and with other libraries, side by side on servers that
// it starts itself. Other work on the machine changes all figures, so what counts is their ratio within one run.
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

	"github.com/redlatch/redlatch/internal/servertest"
)

// A plan is what the command line asks for.
type plan struct {
	only    string
	each    time.Duration
	rounds  int
	json    bool
	goals   bool
	page    string
	profile string
}

func main() {
	beChild()
	var p plan
	flag.StringVar(&p.only, "only", "", "measure the scenarios whose name matches this `regexp`")
	flag.DurationVar(&p.each, "for", 500*time.Millisecond, "how long a round of one client takes")
	flag.IntVar(&p.rounds, "rounds", 7, "how often each client has its turn")
	flag.BoolVar(&p.json, "json", false, "print JSON")
	flag.BoolVar(&p.goals, "goals", false, "exit with 1 if a goal is missed")
	flag.StringVar(&p.page, "write", "", "update the tables of the measured scenarios in this `page`")
	flag.StringVar(&p.profile, "cpuprofile", "", "write a CPU profile to `file`")
	flag.Parse()
	if err := p.carryOut(); err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

var errMissed = errors.New("a goal is missed")

func (p plan) carryOut() error {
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
	r := report{Machine: machine(redis), Run: fmt.Sprintf("%d rounds of %v", p.rounds, p.each)}
	for _, s := range scenarios(full) {
		if !chosen.MatchString(s.name) {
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
	if err == nil && p.page != "" {
		err = r.updatePage(p.page)
	}
	if err == nil && p.goals && r.missed() {
		err = errMissed
	}
	return err
}
