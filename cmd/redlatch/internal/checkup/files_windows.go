package checkup

import (
	"math"
	"os"

	"golang.org/x/sys/windows"
)

func statFileSystem(dir string) fileSystem {
	f, err := os.Open(dir)
	if err != nil {
		return fileSystem{err: err}
	}
	defer f.Close()
	var kind [windows.MAX_PATH + 1]uint16
	if err := windows.GetVolumeInformationByHandle(windows.Handle(f.Fd()), nil, 0, nil, nil, nil, &kind[0], uint32(len(kind))); err != nil {
		return fileSystem{err: os.NewSyscallError("GetVolumeInformationByHandle", err)}
	}
	s := fileSystem{kind: windows.UTF16ToString(kind[:]), files: math.MaxUint64}
	path, _ := windows.UTF16PtrFromString(dir) // os.Open has accepted it
	s.err = os.NewSyscallError("GetDiskFreeSpaceEx", windows.GetDiskFreeSpaceEx(path, &s.bytes, nil, nil))
	return s
}
