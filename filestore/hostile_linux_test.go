package filestore

import (
	"os"
	"path/filepath"
	"testing"
)

// The file system type is checked for the directory and for mounts inside it. ramfs simulates a
// network file system.
func TestNetworkFileSystemIsRejected(t *testing.T) {
	if !inMountNamespace(t) {
		return
	}
	const ramfs = 0x858458f6
	for _, sub := range []string{"", namesDir} {
		dir := t.TempDir()
		must(t, os.MkdirAll(filepath.Join(dir, sub), 0o700))
		mountKind(t, "ramfs", filepath.Join(dir, sub), 0, "mode=700")
		remoteTypes[ramfs] = "testfs"
		_, err := New(dir, Options{})
		forced, forcedErr := New(dir, Options{AnyFileSystem: true})
		delete(remoteTypes, ramfs)
		rejected(t, err, filepath.Join(dir, sub), "testfs", "local directory")
		if forcedErr != nil {
			t.Fatalf("with AnyFileSystem: %v", forcedErr)
		}
		forced.Close()
	}
}

// The statfs magic numbers are from linux/magic.h and the file systems' sources.
func TestFileSystemTypes(t *testing.T) {
	for kind, want := range map[uint32]bool{
		0x6969: true, 0x517b: true, 0xff534d42: true, 0xfe534d42: true, 0x01021997: true, 0x65735546: true, 0x00c36400: true, 0x0bd00bd0: true,
		0xef53: false, 0x58465342: false, 0x9123683e: false, 0x01021994: false, 0x794c7630: false, 0x2fc12fc1: false, 0xf15f: false,
	} {
		if got := remoteTypes[kind] != ""; got != want {
			t.Errorf("%#x: refused %v, want %v", kind, got, want)
		}
	}
}
