package help

// PlatformText is what this system lacks.
const PlatformText = `On Windows there are no locks in files: name a server with --store or REDLATCH_URL.
redlatch break writes to no system log there, only to --audit-log.`
