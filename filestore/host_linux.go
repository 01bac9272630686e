package filestore

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
	"unsafe"

	"github.com/redlatch/redlatch/internal/elapsed"
)

const clockBoottime = 7

// thisHost uses CLOCK_BOOTTIME, which all processes share, cannot be set, and keeps running during
// suspend. It subtracts the offset of a container's time namespace.
func thisHost() host {
	shift := bootShift()
	return host{
		boot:    elapsed.BootID(),
		uptime:  func() time.Duration { return bootTime() - shift },
		wall:    time.Now,
		archive: rootArchive,
	}
}

// rootArchive returns the archive of dir if it is root's default lock directory, or is in it.
func rootArchive(dir string) archive {
	const (
		lockDir = "/run/lock/redlatch"
		sealDir = "/var/lib/redlatch-seals"
	)
	dir, _ = filepath.EvalSymlinks(dir) // /var/lock is usually a link
	sub, ok := strings.CutPrefix(dir+"/", lockDir+"/")
	if !ok || os.Geteuid() != 0 {
		return archive{}
	}
	return archive{dir: filepath.Join(sealDir, sub), hasRoom: func() bool { return hasRoom(dir) }}
}

// hasRoom reports whether dir is on a disk, or in a tmpfs that is less than half full. A record takes
// a page of memory, and /run/lock often has only 5 MiB.
func hasRoom(dir string) bool {
	const tmpfsMagic = 0x01021994
	var st syscall.Statfs_t
	if syscall.Statfs(dir, &st) != nil || st.Type != tmpfsMagic {
		return true
	}
	return st.Bavail >= st.Blocks/2 && st.Ffree >= st.Files/2
}

func bootTime() time.Duration {
	var ts syscall.Timespec
	_, _, errno := syscall.RawSyscall(syscall.SYS_CLOCK_GETTIME, clockBoottime, uintptr(unsafe.Pointer(&ts)), 0)
	if errno != 0 {
		panic("filestore: no CLOCK_BOOTTIME: " + errno.Error()) // Linux has had it since 2.6.39
	}
	return time.Duration(ts.Nano())
}

// bootShift is the offset of this process's time namespace.
func bootShift() time.Duration {
	text, _ := os.ReadFile("/proc/self/timens_offsets")
	for line := range strings.Lines(string(text)) {
		if f := strings.Fields(line); len(f) == 3 && f[0] == "boottime" {
			sec, _ := strconv.ParseInt(f[1], 10, 64)
			nsec, _ := strconv.ParseInt(f[2], 10, 64)
			return time.Duration(sec)*time.Second + time.Duration(nsec)
		}
	}
	return 0
}
