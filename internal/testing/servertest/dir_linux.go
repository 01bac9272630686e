package servertest

import "syscall"

const (
	minFreeBytes = 4 << 30 // enough for the servers of several concurrent tests
	noExec       = 0x8     // ST_NOEXEC, which prevents loading the clock shim
)

// tempRoot returns the parent of server directories, or "" for the default. It prefers memory
// because a busy disk can stall for seconds.
func tempRoot() string {
	const memory = "/dev/shm"
	var fs syscall.Statfs_t
	if syscall.Statfs(memory, &fs) != nil || fs.Bavail*uint64(fs.Bsize) < minFreeBytes || fs.Flags&noExec != 0 || syscall.Access(memory, 2) != nil {
		return ""
	}
	return memory
}
