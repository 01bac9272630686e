package main

import (
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/child"
	"github.com/redlatch/redlatch/internal/duration"
)

// reserve is kept between the command's end and the lease's, beyond the grace: at least
// that, and more of a longer lease. A machine under load takes its time to end a process.
const reserve = time.Second

// reserve is what this run keeps. The two renewals that may fail have their time before it.
func (o *runOptions) reserve() time.Duration {
	return max(reserve, min(o.ttl/10, o.ttl/3-o.grace))
}

// last is what is left of the lease, at least, when the command is killed.
func (o *runOptions) last() time.Duration { return o.reserve() / 2 }

// runOptions are the flags of run.
type runOptions struct {
	verb     string // which command they are of
	nonblock bool
	wait     time.Duration // 0: do not; forever
	conflict int           // exit code
	skipOK   bool

	sharing
	ttl         time.Duration
	holdAtLeast time.Duration
	owner       string
	labels      map[string]string
	note        string
	showCommand bool

	script     string // -c
	grace      time.Duration
	graceSet   bool // by a flag or by the configuration
	maxRuntime time.Duration
	onLost     lostAction
	lostCode   int
	signalMap  map[os.Signal]os.Signal
	stdin      stdinSource
	shell      bool
	chronic    bool
	reentrant  bool
	noEnv      bool
	noGuard    bool

	retryStart    time.Duration
	onUnavailable unavailableAction

	progress   progressPace
	resultFile string
	doubts     []string
}

func newRunOptions() runOptions {
	o := runOptions{verb: "run", conflict: codeHeld, ttl: redlatch.DefaultTTL, grace: 5 * time.Second, retryStart: 10 * time.Second, lostCode: codeLost}
	if err := o.onLost.Set("term"); err != nil {
		panic(err)
	}
	return o
}

func (a *app) runCommand() *cobra.Command {
	o := newRunOptions()
	cmd := &cobra.Command{
		Use:   "run",
		Short: "hold a lock while a command runs",
		Example: `redlatch run nightly -- ./report.sh                      fail if the lock is held
redlatch run --skip-ok nightly -- ./report.sh            exit 0 if the lock is held
redlatch run -w 10m deploy -- ./deploy.sh prod           wait up to ten minutes
redlatch run -c './fetch && ./load' import               run both under the lock
redlatch run --slots 3 -w 1h encode -- ./encode.sh       allow three at a time across all hosts
redlatch run --max-runtime 1h --grace 30s --ttl 2m backup -- ./backup.sh`,
		Long: strings.TrimSpace(runText + sharingText + "\n" + runPlatform),
		Annotations: map[string]string{
			usageOf:   "redlatch run [flags] NAME [--] COMMAND [ARG...]\nredlatch run [flags] -c STRING NAME",
			exitCodes: allCodes,
		},
		Args: nameAndCommand,
		RunE: func(cmd *cobra.Command, args []string) error {
			for _, doubt := range o.doubts {
				a.warn("%s", doubt)
			}
			name, argv, err := o.arguments(args)
			if err != nil {
				return err
			}
			return a.run(name, argv, &o, nil, cmd.Flags().Changed)
		},
		ValidArgsFunction: a.completeNames,
	}
	o.flags(cmd.Flags())
	return cmd
}

// some takes those of run's flags over that have a meaning for another command.
func (o *runOptions) some(f *pflag.FlagSet, takes func(flag string) bool) {
	all := pflag.NewFlagSet("", pflag.ContinueOnError)
	o.flags(all)
	all.VisitAll(func(flag *pflag.Flag) {
		if takes(flag.Name) {
			f.AddFlag(flag)
		}
	})
	f.SetInterspersed(false)
}

// flags are those of everything that runs a command under a lock.
func (o *runOptions) flags(f *pflag.FlagSet) {
	f.SetInterspersed(false) // what follows the name is the command's
	length := func(d *time.Duration) durationValue { return durationValue{d, &o.doubts} }

	f.BoolVarP(&o.nonblock, "nonblock", "n", false, "do not wait for the lock (default)")
	f.VarP(waitValue{length(&o.wait)}, "wait", "w", "wait up to `DUR` for the lock, or forever; includes the store's response\ntime")
	f.VarP(codeValue{&o.conflict}, "conflict-exit-code", "E", "exit with `N` if the lock is held (default 75)")
	f.BoolVar(&o.skipOK, "skip-ok", false, "exit with 0 if the lock is held; same as -E 0")
	f.Var(length(&o.retryStart), "retry-start", "retry an unavailable store for `DUR` (default 10s)")
	f.Var(&o.onUnavailable, "on-unavailable", "take `ACTION` if the store stays unavailable: fail (default), wait (up\nto -w, if set), local (lock on THIS HOST ONLY) or run (WITHOUT the lock)")
	f.BoolVar(&o.reentrant, "reentrant", false, "run immediately if an enclosing run holds this lock; that run renews it\nand stops both commands if it is lost")
	group(f, "Waiting", "nonblock", "wait", "conflict-exit-code", "skip-ok", "retry-start", "on-unavailable", "reentrant")

	f.Var(leaseValue{length(&o.ttl)}, "ttl", "expire the lock `DUR` after its last automatic renewal; at least 3s, and\nat least 3 x (--grace + 1s) (default 30s)")
	f.Var(length(&o.holdAtLeast), "hold-at-least", "keep the lock for at least `DUR`, even if the command exits sooner")
	f.StringVar(&o.owner, "owner", "", "identify the holder as `WHO` (default user@host)")
	f.Var(labelsValue{&o.labels}, "label", "attach the label `KEY=VALUE`; may be repeated")
	f.StringVar(&o.note, "note", "", "attach `TEXT` as a note for other users")
	f.BoolVar(&o.showCommand, "show-command", false, "publish the command's arguments as well as its name")
	group(f, "Lease", "ttl", "hold-at-least", "owner", "label", "note", "show-command")
	o.sharing.flags(f)

	f.StringVarP(&o.script, "command", "c", "", "run `STRING` with the shell instead of COMMAND")
	f.Var(trackedValue{length(&o.grace), &o.graceSet}, "grace", "wait `DUR` between signaling the command and killing it (default 5s, or\nTTL/3 - 1s if that is less)")
	f.Var(length(&o.maxRuntime), "max-runtime", "stop the command after `DUR` and exit with 124")
	f.Var(&o.onLost, "on-lost", "take `ACTION` if the lock is lost: term (default; kill after --grace),\nkill, a signal name to send instead of TERM, or warn (keep running)")
	f.Var(codeValue{&o.lostCode}, "lost-exit-code", "exit with `N` if the lock was lost (default 79)")
	f.Var(signalMapValue{&o.signalMap}, "signal-map", "translate a forwarded signal, `FROM=TO`, such as TERM=INT; may be\nrepeated")
	f.Var(&o.stdin, "stdin", "connect standard input to `SOURCE`: inherit (default) or null")
	f.BoolVar(&o.shell, "shell", false, "with -c, use $SHELL instead of /bin/sh")
	f.BoolVar(&o.chronic, "chronic", false, "show the command's output only if it fails; useful with cron")
	f.BoolVar(&o.noEnv, "no-env", false, "do not set REDLATCH_ variables for the command")
	group(f, "Child", "command", "grace", "max-runtime", "on-lost", "lost-exit-code",
		"signal-map", "stdin", "shell", "chronic", "no-env")
	if child.HasGuard {
		f.BoolVar(&o.noGuard, "no-guard", false, "do not start the guard process, which stops the command if redlatch is\nkilled")
		group(f, "Child", "no-guard")
	}

	f.Var(&o.progress, "progress", "report on the wait every `DUR`, never, or auto (default: a live line on\na terminal, otherwise at 0s, 10s, 1m and then every 5m)")
	f.StringVar(&o.resultFile, "result-file", "", "write the result to `FILE` as one line of JSON; accepts FIFOs and\n/dev/fd/N")
	group(f, "Output", "progress", "result-file")
}

const runText = `The command inherits standard input and output. redlatch itself normally prints nothing
unless it has to wait. It removes variables that contain the store's password and sets:

  REDLATCH_HELD        1
  REDLATCH_LOCK        the lock name
  REDLATCH_FENCE       the fencing token, which increases with each holder
  REDLATCH_LEASE       the token for redlatch renew and redlatch release
  REDLATCH_OWNER       the holder's name
  REDLATCH_TTL_MS      the TTL in milliseconds
  REDLATCH_URL         the store URL without its password
  REDLATCH_NAMESPACE   the namespace, if any
  REDLATCH_DEGRADED    1 if --on-unavailable=local fell back to a local lock

Put flags before NAME, or between NAME and --.
Write durations as 30s, 10m, 1h30m or 2d. A plain number means seconds: -w 0.25.
`

// nameAndCommand is the Args of commands that run one under a lock. It reads the flags between the
// name and "--", which can be none of the command's.
func nameAndCommand(cmd *cobra.Command, args []string) error {
	if cmd.ArgsLenAtDash() == 0 && len(args) > 1 && args[1] != "--" {
		f := usage("the lock name is missing before --")
		f.next = "redlatch " + cmd.Name() + " NAME -- " + quoted(args[0]) + " ..."
		return f
	}
	flags, _ := behindTheName(args)
	if len(flags) == 0 {
		return nil
	}
	if err := cmd.ParseFlags(flags); err != nil {
		return cmd.FlagErrorFunc()(cmd, err)
	}
	if more := cmd.Flags().Args(); len(more) > 0 {
		return usage("unexpected argument %s: only flags may appear between the name and --", quoted(more[0]))
	}
	if help, _ := cmd.Flags().GetBool("help"); help {
		return pflag.ErrHelp
	}
	return nil
}

// behindTheName takes NAME FLAG... -- COMMAND apart; rest has no flags of ours.
func behindTheName(args []string) (flags, rest []string) {
	dashes := slices.Index(args, "--")
	if dashes < 2 || !strings.HasPrefix(args[1], "-") {
		return nil, args
	}
	return args[1:dashes], slices.Concat(args[:1], args[dashes:])
}

// arguments takes NAME [--] COMMAND apart.
func (o *runOptions) arguments(args []string) (name string, argv []string, err error) {
	_, args = behindTheName(args)
	example := "for example: redlatch " + o.verb + " nightly/report -- ./report.sh"
	if len(args) == 0 {
		f := usage("the lock name is missing")
		f.next = example
		return "", nil, f
	}
	name, argv = args[0], args[1:]
	if err := checkName(name); err != nil {
		return "", nil, err
	}
	dashes := len(argv) > 0 && argv[0] == "--"
	switch {
	case dashes:
		argv = argv[1:]
	case len(argv) > 0 && strings.HasPrefix(argv[0], "-"):
		return "", nil, behindName(o.verb, name, argv[0], " -- COMMAND")
	}
	switch {
	case o.script != "" && len(argv) > 0:
		return "", nil, usage("specify either -c or a command, not both")
	case o.script != "":
		return name, shell(o.script, o.shell), nil
	case o.shell:
		return "", nil, usage("--shell requires -c")
	case len(argv) == 0 || argv[0] == "":
		f := usage("the command is missing")
		f.next = example
		return "", nil, f
	}
	return name, argv, nil
}

// behindName refuses a flag where a command is expected.
func behindName(verb, name, flag, rest string) *failure {
	f := usage("%s must come before the lock name", flag)
	f.next = "redlatch " + verb + " " + flag + " ... " + quoted(name) + rest
	return f
}

// check refuses what cannot go together. given tells which flags are set.
func (o *runOptions) check(given func(flag string) bool) error {
	switch {
	case o.nonblock && o.wait != 0:
		return usage("--nonblock and --wait are mutually exclusive")
	case o.skipOK && given("conflict-exit-code") && o.conflict != 0:
		return usage("--skip-ok and --conflict-exit-code %d are mutually exclusive", o.conflict)
	case o.holdAtLeast > 0 && (o.shared || o.slots > 0):
		return usage("--hold-at-least blocks all holders, so it cannot be used with --shared or --slots")
	}
	if o.skipOK {
		o.conflict = 0
	}
	return o.fitGrace()
}

// fitGrace ensures that two renewals can fail and the grace period still ends before the lease
// does. It shrinks the default grace period and rejects an explicit one that does not fit.
func (o *runOptions) fitGrace() error {
	longest := (o.ttl/3 - reserve).Truncate(time.Millisecond)
	if !o.graceSet {
		if o.ttl < 3*reserve {
			return usage("--ttl %s is too short: use at least %s", duration.Exact(o.ttl), duration.Exact(3*reserve))
		}
		o.grace = min(o.grace, longest)
	}
	if least := 3 * (o.grace + reserve); o.ttl < least {
		f := usage("--ttl %s is too short for --grace %s: stopping the command in time after two failed renewals requires 3 x (%s + %s) = %s",
			duration.Exact(o.ttl), duration.Exact(o.grace), duration.Exact(o.grace), duration.Exact(reserve), duration.Exact(least))
		f.next = "raise --ttl to " + duration.Exact(least) + " or more"
		switch {
		case longest > 0:
			f.next += ", or lower --grace to " + duration.Exact(longest) + " or less"
		case o.ttl >= 3*reserve:
			f.next += ", or lower --grace to 0s"
		}
		return f
	}
	return nil
}

// run is one redlatch run, from the checks to the exit code.
func (a *app) run(name string, argv []string, o *runOptions, only *period, given func(flag string) bool) error {
	r := a.running(name, argv, o)
	r.only = only
	return r.finish(r.do(given))
}

func (a *app) running(name string, argv []string, o *runOptions) *running {
	r := &running{
		terminal: a.err == os.Stderr && child.IsTerminal(2),
		app:      a, o: o, name: name, signals: make(chan os.Signal, 32), renewed: make(chan struct{}, 1),
		command: child.Command{Args: argv},
		result:  resultJSON{Schema: runSchema, Name: name},
	}
	a.err, a.alone = &patient{w: a.err}, true
	return r
}

// quoted is a word as it is typed into a shell.
func quoted(s string) string {
	safe := "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-./:@%+=,"
	if s != "" && strings.Trim(s, safe) == "" {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}
