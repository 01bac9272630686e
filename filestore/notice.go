package filestore

import (
	"encoding/json"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
)

// pipeBuf is the largest pipe write that POSIX guarantees to be atomic.
const pipeBuf = 512

// noticeText is the JSON form of a notice. It uses byte slices to preserve invalid UTF-8.
type noticeText struct {
	Name   []byte `json:"name"`
	ID     string `json:"id"`
	By     []byte `json:"by,omitempty"`
	Reason []byte `json:"reason,omitempty"`
}

// notifyBroken notifies the Stores to which a broken claim was bound.
func (s *Store) notifyBroken(n driver.Notice, stores []string) {
	s.Tell(n) // send skips this Store
	s.send(stores, noticeLine(n))
}

// noticeLine encodes n, omitting the fields that do not fit. If nothing fits, the holder finds out
// at its next renewal. The line starts with "{", which no claim ID does.
func noticeLine(n driver.Notice) string {
	text := noticeText{Name: []byte(n.Name), ID: n.ID, By: []byte(n.Seal.By), Reason: []byte(n.Seal.Reason)}
	for _, cut := range []*[]byte{nil, &text.Reason, &text.By} {
		if cut != nil {
			*cut = nil
		}
		line, err := json.Marshal(text)
		if err == nil && len(line) < pipeBuf {
			return string(line) + "\n"
		}
	}
	return ""
}

func (s *Store) onNotice(line []byte) {
	var n noticeText
	if json.Unmarshal(line, &n) != nil {
		return
	}
	s.Tell(driver.Notice{Name: string(n.Name), ID: n.ID, Seal: lease.Seal{Victim: n.ID, By: string(n.By), Reason: string(n.Reason)}})
}
