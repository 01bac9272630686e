package filestore

import (
	"cmp"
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
// reserves space for them. Once it has been deleted, nothing else may use that space: a new claim or
// file first has to restore it.

// hasReserve reports whether the spare file is complete.
func (s *Store) hasReserve() bool {
	info, err := s.top.Lstat(spareFile)
	return err == nil && info.Size() >= spareSize
}

// reserveSpace creates the spare file if necessary. It returns an error only if the disk is full.
func (s *Store) reserveSpace() error {
	if s.hasReserve() {
		return nil
	}
	f, err := openRegular(s.top, spareFile, os.O_WRONLY|os.O_CREATE)
	if err == nil {
		data := make([]byte, spareSize)
		_, _ = rand.Read(data) // some file systems allocate no space for zeros
		_, err = f.Write(data)
		err = cmp.Or(err, f.Close())
		if err != nil {
			_ = s.top.Remove(spareFile)
		}
	}
	if isDiskFull(err) {
		return err
	}
	return nil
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
		err = f()
		if isDiskFull(err) {
			time.Sleep(time.Millisecond)
		}
	}
	return err
}
