package main

import (
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// electOptions are the flags of elect, beside those that it shares with run.
type electOptions struct {
	runOptions

	once      bool
	onElected string
	onLost    string
	http      string
	observe   bool
}

// electFlags are those of run that mean the same for a leader. --id and --advertise are its
// --owner and --note.
var electFlags = []string{"ttl", "label", "show-command", "command", "shell", "grace", "signal-map", "stdin", "no-env", "no-guard"}

func (a *app) electCommand() *cobra.Command {
	o := electOptions{runOptions: newRunOptions()}
	o.verb, o.wait, o.onUnavailable = "elect", forever, keepTrying
	cmd := &cobra.Command{
		Use:   "elect",
		Short: "elect a leader and run a command only on that host",
		Example: `redlatch elect scheduler -- ./scheduler.sh              start on every host; it runs on one
redlatch elect --advertise 10.0.0.7:8080 --http 7651 scheduler -- ./scheduler.sh
redlatch elect --on-elected './take-ip' --on-lost './drop-ip' gateway
redlatch elect --observe scheduler                      watch for leader changes
redlatch resign scheduler                               make the leader step down`,
		Long: `Run the command only while this process is the leader. If it loses leadership or the
command fails, it campaigns again, backing off from 1s to 1m while terms are short. If
the command exits with 0 or is terminated by INT, TERM, HUP or QUIT, redlatch exits too.
Without a command, it leads until it receives one of those signals.

A leader that cannot reach the store continues until its lease is about to expire, then
sends the command TERM, and KILL after the grace period. A new leader is elected about
--ttl after the last renewal. If redlatch is killed or stalls, a guard process stops the
command in time. Leaders can still overlap if a whole host is paused or the store loses
its data. To be safe then, have the protected resource check REDLATCH_FENCE, which
increases with each leader.

TERM, INT, HUP and QUIT make the leader resign: the command is signaled, then killed
after the grace period, and the next candidate takes over immediately. Other signals are
forwarded to the command.

--on-elected must succeed before the command starts, and is also stopped if leadership
is lost. --on-lost runs after each term, when there may already be a new leader. Put
cleanup that must finish earlier in the command's own shutdown.

With --http, GET / returns the leader as JSON. For load balancers, GET /leader returns
200 on the leader and 503 elsewhere. A port without a host listens on 127.0.0.1.`,
		Annotations: map[string]string{
			usageOf: "redlatch elect [flags] NAME [[--] COMMAND [ARG...]]\nredlatch elect --observe NAME",
			exitCodes: `  0  the command exited with 0
 64  invalid flag, name, store URL or --http address
 69  --observe: the store is unavailable
 70  internal error
 77  the store denied access
 78  the configuration is invalid
 79  --once: the leadership was lost; the command was stopped
126  the command cannot be run; 127: it was not found
128+n  interrupted by signal n
other codes come from the command, with --once or after a signal`,
		},
		Args:              nameAndCommand,
		ValidArgsFunction: a.completeNames,
		RunE: func(cmd *cobra.Command, args []string) error {
			if o.observe {
				if err := oneName(cmd, args); err != nil {
					return err
				}
				return a.observe(args[0])
			}
			return a.elect(args, &o, cmd.Flags().Changed)
		},
	}
	f := cmd.Flags()
	o.some(f, func(flag string) bool { return slices.Contains(electFlags, flag) })
	f.StringVar(&o.owner, "id", "", "identify this candidate as `ID` (default user@host)")
	f.StringVar(&o.note, "advertise", "", "publish `ADDR` as this candidate's address while it leads")
	f.BoolVar(&o.once, "once", false, "lead for one term, then exit with its result")
	group(f, "Lease", "id", "advertise", "once")
	f.StringVar(&o.onElected, "on-elected", "", "run `STRING` with the shell before the command")
	f.StringVar(&o.onLost, "on-lost", "", "run `STRING` with the shell after each term")
	group(f, "Child", "on-elected", "on-lost")
	f.StringVar(&o.http, "http", "", "serve the leader status on `ADDR`, a port or host:port")
	f.BoolVar(&o.observe, "observe", false, "print the leader and each change, without campaigning")
	group(f, "Output", "http", "observe")
	f.SetNormalizeFunc(func(_ *pflag.FlagSet, name string) pflag.NormalizedName {
		if name == "owner" { // as files and variables call it
			name = "id"
		}
		return pflag.NormalizedName(name)
	})
	return cmd
}

func (a *app) elect(args []string, o *electOptions, given func(flag string) bool) error {
	for _, doubt := range o.doubts {
		a.warn("%s", doubt)
	}
	name, argv, err := o.candidate(args)
	if err != nil {
		return err
	}
	e := &election{running: a.running(name, argv, &o.runOptions), o: o}
	e.campaigns = true
	return e.finish(e.do(given))
}

// candidate takes NAME and what may stand behind it apart.
func (o *electOptions) candidate(args []string) (name string, argv []string, err error) {
	if len(args) != 1 || o.script != "" {
		return o.arguments(args)
	}
	return args[0], nil, checkName(args[0])
}
