package filestore

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"strconv"
	"strings"
	"time"

	stored "github.com/redlatch/redlatch/internal/record"
	"github.com/redlatch/redlatch/lease"
)

// record is the content of a name's file: the queue, its bindings and the basis of its clock.
//
// The file has two lines. The header has the format version, the time of the last update, and a
// checksum of that time and the body. Keeping the time out of the body lets an update detect that
// nothing has changed. The checksum prevents a corrupt digit from making a held lock appear free.
// The body is JSON:
//
//	redlatch-queue 1 1764551336123456 9f3c01d2
//	{"name":"orders/42","boot":"5f0c…","anchor":…,"last":…,"claims":[{"token":"k3Jw…x9.1.…","bound":["Zb…"],…}]}
//
// Times are Unix microseconds on the name's own clock; see [record.clock].
type record struct {
	*stored.Record
	head   string    // the header, which changes with each update
	boot   string    // the boot that anchor belongs to
	anchor time.Time // the name's time at the start of that boot

	archived archived
}

const (
	magic         = "redlatch-queue"
	formatVersion = 1
)

type recordJSON struct {
	Name   string `json:"name"`
	Boot   string `json:"boot,omitempty"`
	Anchor int64  `json:"anchor"`
	stored.Text
}

// newRecord returns the record of a name without a file. last is the highest ticket that the name
// may have had.
func newRecord(name string, last uint64) *record { return &record{Record: stored.New(name, last)} }

// clock returns the time on the name's clock. Within a boot, this is the host's boot clock, offset
// to resemble wall time, so setting the wall clock does not affect leases. After a reboot, it
// restarts at the wall time or at the last update, whichever is later, so it does not stall until
// the wall clock catches up. It also restarts if uptime goes backward, which happens only on
// systems without a boot clock.
//
// Another boot ID does not end a claim, because containers on one host can each have their own.
// After a reboot, the liveness files show which processes are gone.
func (r *record) clock(h host) time.Time {
	up := h.uptime()
	if r.anchor.IsZero() || r.boot != h.boot || r.anchor.Add(up).Before(r.Queue.Now) {
		start := h.wall()
		if start.Before(r.Queue.Now) {
			start = r.Queue.Now
		}
		r.boot, r.anchor = h.boot, start.Add(-up).Truncate(time.Microsecond)
	}
	return r.anchor.Add(up).Truncate(time.Microsecond)
}

// maxClockError is how far the clock of an idle name may be from the wall clock.
const maxClockError = time.Second

// settle removes dead and expired claims, and returns the time on the name's clock. If nothing
// depends on that clock any longer, it follows a step of the wall clock. Otherwise the next reboot
// would lengthen or shorten later seals by that step.
func (r *record) settle(h host, dead func(string) bool) time.Time {
	r.Settle(dead, r.clock(h))
	if r.Queue.Idle() && r.Queue.Now.Sub(h.wall()).Abs() > maxClockError {
		r.anchor, r.Queue.Now = time.Time{}, time.Time{}
		r.Queue.Advance(r.clock(h))
	}
	return r.Queue.Now
}

// needsSync reports whether the record must survive a machine crash. Seals must; claims need not.
func (r *record) needsSync() bool { return r.Queue.Seal().Closed() }

// text encodes the record.
func (r *record) text() (head, body []byte, err error) { return r.encode(r.fields()) }

func (r *record) fields() recordJSON {
	return recordJSON{Name: r.Name, Boot: r.boot, Anchor: r.anchor.UnixMicro(), Text: r.Text()}
}

// encode is text for a caller that already has the record's fields.
func (r *record) encode(fields recordJSON) (head, body []byte, err error) {
	body, err = json.Marshal(fields)
	if err != nil {
		return nil, nil, err
	}
	body = append(body, '\n')
	return headOf(r.Queue.Now.UnixMicro(), body), body, nil
}

func headOf(now int64, body []byte) []byte {
	sum := crc32.ChecksumIEEE(body)
	sum = crc32.Update(sum, crc32.IEEETable, strconv.AppendInt(nil, now, 10))
	return fmt.Appendf(nil, "%s %d %d %08x\n", magic, formatVersion, now, sum)
}

var errNotLockFile = errors.New("not a redlatch lock file")

// parse decodes a record and also returns its body. The error wraps lease.ErrNewer if the format is
// too new. Any invalid part fails the whole file, so that a corrupt file cannot appear to be a free
// lock.
func parse(text []byte, cache *bodyCache) (r *record, body []byte, err error) {
	const headerFields = 4 // the magic, the format version, the time and the checksum
	head, body, ok := bytes.Cut(text, []byte("\n"))
	fields := strings.Split(string(head), " ")
	if !ok || len(fields) < 2 || fields[0] != magic {
		return nil, nil, errNotLockFile
	}
	switch n, err := strconv.ParseUint(fields[1], 10, 31); {
	case err != nil || n == 0:
		return nil, nil, errNotLockFile
	case n > formatVersion:
		return nil, nil, fmt.Errorf("%w (format %d; this release reads up to %d)", lease.ErrNewer, n, formatVersion)
	case len(fields) != headerFields:
		return nil, nil, stored.ErrBroken
	}
	now, err := strconv.ParseInt(fields[2], 10, 64)
	if err != nil {
		return nil, nil, stored.ErrBroken
	}
	if string(head)+"\n" != string(headOf(now, body)) {
		return nil, nil, fmt.Errorf("%w: checksum mismatch", stored.ErrBroken)
	}
	j, err := cache.decode(body)
	if err != nil {
		return nil, nil, fmt.Errorf("%w: %w", stored.ErrBroken, err)
	}
	decoded, err := j.Record(j.Name, time.UnixMicro(now))
	if err != nil {
		return nil, nil, err
	}
	return &record{Record: decoded, head: string(head), boot: j.Boot, anchor: time.UnixMicro(j.Anchor)}, body, nil
}
