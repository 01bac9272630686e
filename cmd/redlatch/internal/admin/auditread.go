package admin

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"
)

// AuditQuery selects records from an audit log. An empty Name matches every lock.
type AuditQuery struct {
	Name  string
	Path  string
	Limit int
}

// AuditEntry is a parsed record. Line preserves any fields that a newer release added.
type AuditEntry struct {
	Line json.RawMessage
	auditFields
}

type auditFields struct {
	Schema string
	At     string
	Name   string
	By     Actor
	Old    *struct{ Owner, Host, Command string }
	Fence  uint64
	Reason string
	Mode   string
}

// maxAuditLine is the size limit of one line of an audit log. The log itself has no limit.
const maxAuditLine = 4 << 20

// ReadAudit returns the most recent matching records. A missing log has none.
func ReadAudit(o *AuditQuery) (records []AuditEntry, damaged int, err error) {
	f, err := os.Open(o.Path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, 0, nil
	}
	if err != nil {
		return nil, 0, err
	}
	defer f.Close()
	lines := bufio.NewReaderSize(f, maxAuditLine)
	for number := 1; ; number++ {
		line, err := lines.ReadSlice('\n')
		if errors.Is(err, bufio.ErrBufferFull) {
			return nil, 0, fmt.Errorf("%s: line %d exceeds the limit of %d MiB", o.Path, number, maxAuditLine>>20)
		}
		if err != nil && !errors.Is(err, io.EOF) {
			return nil, 0, err
		}
		if text := strings.TrimSpace(string(line)); text != "" {
			r := AuditEntry{Line: json.RawMessage(text)}
			switch bad := json.Unmarshal(r.Line, &r.auditFields); {
			case bad != nil || r.Schema != auditSchema:
				damaged++
			case o.Name == "" || r.Name == o.Name:
				records = append(records, r)
			}
		}
		if err != nil {
			break
		}
		if len(records) > 2*o.Limit { // bound memory use
			records = slices.Delete(records, 0, len(records)-o.Limit)
		}
	}
	return records[max(len(records)-o.Limit, 0):], damaged, nil
}
