package checkup

import (
	"math"
	"os"

	"golang.org/x/sys/unix"
)

// kinds lists common local file systems. It is not exhaustive.
var kinds = map[uint32]string{
	unix.EXT4_SUPER_MAGIC:      "ext4",
	unix.XFS_SUPER_MAGIC:       "XFS",
	unix.BTRFS_SUPER_MAGIC:     "Btrfs",
	unix.F2FS_SUPER_MAGIC:      "F2FS",
	unix.TMPFS_MAGIC:           "tmpfs",
	unix.RAMFS_MAGIC:           "ramfs",
	unix.REISERFS_SUPER_MAGIC:  "ReiserFS",
	unix.OVERLAYFS_SUPER_MAGIC: overlay,
	0x2fc12fc1:                 "ZFS",
	0xca451a4e:                 "bcachefs",
}

func statFileSystem(dir string) fileSystem {
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil {
		return fileSystem{err: os.NewSyscallError("statfs", err)}
	}
	s := fileSystem{kind: kinds[uint32(st.Type)], bytes: st.Bavail * uint64(st.Bsize), files: st.Ffree}
	s.readOnly = unix.Access(dir, unix.W_OK) != nil
	if st.Files == 0 {
		s.files = math.MaxUint64
	}
	return s
}
