//go:build unix

package jobcmd

// runPlatform is the platform-specific help for run.
const runPlatform = `
The command runs in its own process group. redlatch forwards TERM, INT, HUP,
QUIT, ABRT, USR1, USR2, WINCH, CONT, ILL, TRAP, BUS, FPE, SEGV, SYS and, on a
terminal, TSTP. To stop the command, it sends the group TERM, then KILL after
the grace period and before the lease expires.

After the command exits, redlatch keeps the lock until its background
processes have exited too. Only the command's own exit code counts. With
--wait-background=false, processes still in the group after half a second are
stopped, with a warning. Use setsid for a process that must outlive the lock.

A guard process, rl-guard, runs between redlatch and the command. If redlatch
is killed (even by SIGKILL) or suspended (SIGSTOP, Ctrl-Z), the guard stops
the command before the lease expires.
` + runSystem

// electPlatform is the platform-specific help for elect.
const electPlatform = ""

// electGuard describes what stops a leader's command if redlatch cannot.
const electGuard = `If redlatch is killed or stalls, a guard process stops the command in time.`
