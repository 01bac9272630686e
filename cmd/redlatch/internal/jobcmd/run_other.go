//go:build unix && !linux

package jobcmd

const runSystem = `
On this system, processes that leave the process group (setsid) are not
stopped. If rl-guard is killed, the command is stopped and the exit code is
70. With --no-guard, the command keeps running if redlatch is killed.

redlatch waits only for the command's process group. GNU timeout leaves that
group unless it is given --foreground.`
