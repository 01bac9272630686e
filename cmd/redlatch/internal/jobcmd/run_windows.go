package jobcmd

// runPlatform is the platform-specific help for run.
const runPlatform = `
On Windows, redlatch stops the command by sending Ctrl-Break and then terminating it. The
command's children keep running. --on-lost accepts only term, kill and warn. There is no
guard process, so the command keeps running if redlatch is killed or hangs.`
