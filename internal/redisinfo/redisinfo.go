// Package redisinfo parses the response to Redis's INFO, for the store and for redlatch doctor.
//
// Hosted services and compatible servers omit fields. A missing field means unknown, never zero.
package redisinfo

import (
	"strconv"
	"strings"
	"time"

	"github.com/redlatch/redlatch/lease"
)

// Fields are the fields of a response, by name.
type Fields map[string]string

// Parse reads the response to INFO or CLUSTER INFO.
func Parse(text string) Fields {
	f := make(Fields, strings.Count(text, "\n"))
	for line := range strings.Lines(text) {
		if name, value, ok := strings.Cut(strings.TrimSpace(line), ":"); ok {
			f[name] = value
		}
	}
	return f
}

// Number returns a field that is an integer.
func (f Fields) Number(name string) (n int64, known bool) {
	n, err := strconv.ParseInt(f[name], 10, 64)
	if err != nil {
		return 0, false
	}
	return n, true
}

// Part returns one part of a field such as "db0:keys=7,expires=2", or "" if it is missing.
func (f Fields) Part(name, part string) string {
	for pair := range strings.SplitSeq(f[name], ",") {
		if key, value, _ := strings.Cut(pair, "="); key == part {
			return value
		}
	}
	return ""
}

// Numbered reports whether name is a prefix followed by a number, such as "db0" or "slave1".
func Numbered(name, prefix string) bool {
	number, hasPrefix := strings.CutPrefix(name, prefix)
	return hasPrefix && number != "" && strings.Trim(number, "0123456789") == ""
}

// RunID returns the ID that the server chose when it started, or "" if it is unknown.
func (f Fields) RunID() string { return f["run_id"] }

// Uptime returns the time since the server started, in whole seconds.
func (f Fields) Uptime() (uptime time.Duration, known bool) { return seconds(f["uptime_in_seconds"]) }

// Node identifies the server's run. Without an uptime, the ID is unknown too: ElastiCache Serverless
// reports none, and its run ID is a constant.
func (f Fields) Node() lease.Node {
	uptime, known := f.Uptime()
	if !known {
		return lease.Node{}
	}
	return lease.Node{ID: f.RunID(), Uptime: uptime}
}

func seconds(text string) (d time.Duration, known bool) {
	n, err := strconv.ParseUint(text, 10, 32)
	if err != nil {
		return 0, false
	}
	return time.Duration(n) * time.Second, true
}
