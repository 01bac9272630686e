package filestore

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"syscall"
)

// An archive keeps the seals of a lock directory that is cleared at boot. Claims stay in the lock
// directory, whose shard locks also protect the archive.
//
// A container can have the lock directory without the archive, so a seal is copied there while there
// is room. An empty file in copiesDir then states that the copy is authoritative: if it is gone, such a
// process has removed the seal. An update writes the archive, the copy and that marker in this order,
// and a read uses the opposite order, so it needs no lock.
//
// Each container can have another archive, so each archive has its own markers.
type archive struct {
	dir     string      // "" if there is none; created with the first seal
	hasRoom func() bool // for another copy
}

const copiesDir = "copies"

// archived is the state of a name in the archive when its record was loaded.
type archived struct {
	body         []byte // nil if there is no file
	last         uint64 // the last ticket in that file
	copied       bool   // the marker exists
	isUnarchived bool   // the seal is only in the lock directory, where a process without the archive may need it

	err error // why the update could not write the archive
}

// SealDir returns the directory that stores the seals. It is the lock directory, except for root's
// default one, which is cleared at boot. While the other directory cannot be written, new seals are
// only in the lock directory.
func (s *Store) SealDir() string { return cmp.Or(s.archive.dir, s.dir) }

// OnWarning sets the function that is told, at most once, that a seal or its removal could not be
// written to [Store.SealDir]. The default logs to [slog.Default]. Set it before the Store is used.
func (s *Store) OnWarning(f func(message string)) { s.onWarning = f }

func logWarning(message string) { slog.Warn("redlatch: " + message) }

func (s *Store) warnVolatile(err error) {
	s.warned.Do(func() {
		s.onWarning(fmt.Sprintf("cannot write to %s (%v), so a reboot can undo changes to completed jobs, pauses and history; "+
			"make it writable, or free disk space", s.archive.dir, err))
	})
}

// marker returns the path of a name's marker, or "" if the archive does not exist or is hidden.
func (s *Store) marker(file string) string {
	info, err := os.Stat(s.archive.dir)
	if err != nil {
		return ""
	}
	return filepath.Join(copiesDir, fileID(info), file)
}

// withArchive calls f with the open archive, which it creates if necessary.
func (s *Store) withArchive(f func(*directory) error) error {
	d := &directory{dir: s.archive.dir, o: s.o}
	defer d.close()
	if err := d.open(); err != nil {
		return err
	}
	return f(d)
}

// inArchive reports whether the archive may have a file. A sandbox can hide the archive, which must
// not prevent locking.
func (s *Store) inArchive(file string) bool {
	if s.archive.dir == "" {
		return false
	}
	_, err := os.Lstat(filepath.Join(s.archive.dir, namesDir, file))
	return !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ENOTDIR) && !errors.Is(err, fs.ErrPermission)
}

// allFiles lists the record files in the lock directory and the archive.
func (s *Store) allFiles() ([]string, error) {
	files, err := s.files()
	if err != nil || !s.inArchive("") {
		return files, err
	}
	err = s.withArchive(func(d *directory) error {
		more, err := d.files()
		files = append(files, more...)
		return err
	})
	slices.Sort(files)
	return slices.Compact(files), err
}

// load returns a name's record with its archived seal, or nil if it has neither. body is that of the
// file in the lock directory, or nil.
func (s *Store) load(file string) (r *record, body []byte, err error) {
	if s.archive.dir == "" {
		return s.read(file)
	}
	_, err = s.top.Lstat(s.marker(file))
	a := archived{copied: err == nil}
	r, body, err = s.read(file)
	if err != nil {
		return nil, nil, err
	}
	var kept *record
	if s.inArchive(file) {
		err = s.withArchive(func(d *directory) (err error) {
			kept, a.body, err = d.read(file)
			return err
		})
	}
	switch {
	case err != nil, kept == nil && r == nil:
		return nil, nil, err
	case kept == nil:
		a.isUnarchived = r.Queue.Seal().Closed()
	case r == nil && a.copied:
		r = newRecord(kept.Name, kept.Queue.Last)
	case r == nil:
		r = kept
	case !a.copied:
		r.inherit(kept, s.host)
	}
	if kept != nil {
		a.last = kept.Queue.Last
	}
	r.archived = a
	return r, body, nil
}

// inherit gives r the seal of kept, unless it has its own. Each record has its own clock.
func (r *record) inherit(kept *record, h host) {
	kept.Queue.Advance(kept.clock(h))
	sinceUpdate := r.clock(h).Sub(r.Queue.Now)
	if seal := kept.Queue.Seal(); seal.Closed() && r.Queue.Seal().For <= sinceUpdate {
		seal.For += sinceUpdate
		r.Queue.SetSeal(seal)
	}
	r.Queue.Last = max(r.Queue.Last, kept.Queue.Last)
}

// sealText encodes r without its claims and tombstones.
func (r *record) sealText(last uint64) (head, body []byte, err error) {
	only := newRecord(r.Name, last)
	only.boot, only.anchor, only.Queue.Now = r.boot, r.anchor, r.Queue.Now
	only.Queue.SetSeal(r.Queue.Seal())
	return only.text()
}

// archiveIsCurrent reports whether the archive has exactly r's seal.
func (r *record) archiveIsCurrent() bool {
	if !r.Queue.Seal().Closed() {
		return r.archived.body == nil
	}
	_, body, err := r.sealText(r.archived.last)
	return err == nil && bytes.Equal(body, r.archived.body)
}

// archiveNeedsSweep reports whether an update would change where r's seal is stored.
func (s *Store) archiveNeedsSweep(r *record, body []byte) bool {
	if s.archive.dir == "" {
		return false
	}
	if !r.archiveIsCurrent() {
		return true
	}
	lacksCopy := r.Queue.Seal().Closed() && !r.archived.copied
	return lacksCopy && (body != nil || s.archive.hasRoom())
}

// saveArchived is save for a Store with an archive. If the archive cannot be written, the copy becomes
// authoritative until a later update or sweep succeeds, so a full disk does not stop jobs.
func (s *Store) saveArchived(sh *shard, file string, r *record, body []byte, grows bool) error {
	if !r.archiveIsCurrent() {
		r.archived.err = s.withArchive(func(d *directory) error { return d.keepSeal(sh, file, r) })
	}
	sealed := r.Queue.Seal().Closed()
	archiveFailed := r.archived.err != nil
	hasCopy := r.archived.copied || r.archived.isUnarchived
	copied := archiveFailed || (sealed && (hasCopy || s.archive.hasRoom()))
	var err error
	if text := r.Text(); copied || !sealed || len(text.Claims)+len(text.Left) > 0 {
		err = s.save(sh, file, r, body, grows)
	} else if body != nil {
		err = s.removeRecord(sh, file, r)
	}
	if err != nil || copied == r.archived.copied {
		return err
	}
	marker := s.marker(file)
	switch {
	case marker == "":
	case copied:
		_ = s.top.MkdirAll(filepath.Dir(marker), 0o700) // a failure shows in the next step
		err = s.top.WriteFile(marker, nil, 0o600)
	default:
		err = s.top.Remove(marker)
	}
	if err != nil {
		return s.fault("", marker, err)
	}
	return nil
}

// keepSeal durably writes r's seal, or removes the file if r has none.
func (d *directory) keepSeal(sh *shard, file string, r *record) error {
	if !r.Queue.Seal().Closed() {
		if err := d.names.Remove(file); err != nil {
			return err
		}
		return syncDir(d.names)
	}
	head, body, err := r.sealText(r.Queue.Last)
	if err != nil {
		return err
	}
	return d.replace(sh, file, append(head, body...), true)
}
