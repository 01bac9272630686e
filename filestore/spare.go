package filestore

import (
	"crypto/rand"
	"os"
	"time"
)

const (
	spareFile = "spare"
	spareSize = 16 << 10

	reserveAttempts = 10
)

// On a full disk, acquisitions may fail, but holders must still be able to renew, release and hand
// off their locks. Each of those writes a new record before removing the old one, so the spare file
// reserves space for them.

// reserveSpace tries to create the spare file if it does not exist.
func (s *Store) reserveSpace() {
	f, err := s.top.OpenFile(spareFile, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return
	}
	data := make([]byte, spareSize)
	_, _ = rand.Read(data) // some file systems allocate no space for zeros
	_, err = f.Write(data)
	if closed := f.Close(); err != nil || closed != nil {
		_ = s.top.Remove(spareFile)
	}
}

// withReserve calls f. If the disk is full, it deletes the spare file and retries. It retries
// several times, because another process may briefly take the space to recreate the file:
//
//	A finds the disk full and removes the file
//	B starts and writes a new one
//	A finds the disk full
//	B finds it full too, and removes its own
func (s *Store) withReserve(f func() error) error {
	err := f()
	for range reserveAttempts {
		if !isDiskFull(err) {
			return err
		}
		_ = s.top.Remove(spareFile) // if another process has removed it, the space may still be free
		if err = f(); isDiskFull(err) {
			time.Sleep(time.Millisecond)
		}
	}
	return err
}
