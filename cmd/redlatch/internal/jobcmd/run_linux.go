package jobcmd

const runSystem = `
Stopping a command stops all its descendants, even those that left its process
group. They survive only if the command exits by itself. If rl-guard is
killed, redlatch warns and continues. If both are killed together, the command
keeps running and only its fence protects the resource. With --no-guard, the
kernel kills the command when redlatch is killed, but not the command's
children.

redlatch also waits for descendants in another process group of the same
session, such as timeout 1h upload &. With --wait-background=false, those
continue without the lock.`
