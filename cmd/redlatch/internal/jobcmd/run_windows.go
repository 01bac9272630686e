package jobcmd

// runPlatform is what run does and does not do on this system.
const runPlatform = `
On Windows, redlatch stops the command by sending Ctrl-Break and then terminating it. The
command's children keep running. --on-lost accepts only term, kill and warn. There is no
guard process, so the command keeps running if redlatch is killed or hangs.`
