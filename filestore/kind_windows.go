package filestore

import (
	"fmt"
	"os"
	"syscall"
	"unsafe"
)

var queryVolumeInformation = syscall.NewLazyDLL("ntdll.dll").NewProc("NtQueryVolumeInformationFile")

// remote returns the type of dir's file system, or "" if it is local. It examines the handle, so it
// also detects a mapped drive or a link to a share.
func remote(dir *os.File) (kind string, err error) {
	const fileFsDeviceInformation, fileRemoteDevice = 4, 0x10
	var ioStatus struct{ _, _ uintptr } // an IO_STATUS_BLOCK, which is not read
	var device struct{ _, characteristics uint32 }
	status, _, _ := queryVolumeInformation.Call(dir.Fd(), uintptr(unsafe.Pointer(&ioStatus)),
		uintptr(unsafe.Pointer(&device)), unsafe.Sizeof(device), fileFsDeviceInformation)
	switch {
	case status != 0:
		return "", fmt.Errorf("NtQueryVolumeInformationFile: status %#x", status)
	case device.characteristics&fileRemoteDevice != 0:
		return "a network drive", nil
	}
	return "", nil
}
