package zkstore

import (
	"strings"
	"testing"
	"time"
)

func TestInvalidOptionsAreRejected(t *testing.T) {
	for _, c := range []struct {
		servers []string
		o       Options
		want    string
	}{
		{nil, Options{}, "no server"},
		{[]string{"host:2181/locks"}, Options{}, "Root"},
		{[]string{"h"}, Options{Root: "locks"}, "/locks"},
		{[]string{"h"}, Options{Root: "/"}, "invalid root"},
		{[]string{"h"}, Options{Root: "/a//b"}, "invalid root"},
		{[]string{"h"}, Options{Root: "/a/../b"}, "invalid root"},
		{[]string{"h"}, Options{Root: "/a/."}, "invalid root"},
		{[]string{"h"}, Options{Root: "/a\x01"}, "invalid root"},
		{[]string{"h"}, Options{Session: time.Second}, "more than two ticks"},
		{[]string{"h"}, Options{Tick: -time.Second}, "negative"},
		{[]string{"h"}, Options{Password: "x"}, "without a user"},
		{[]string{"h"}, Options{User: "a:b", Password: "x"}, "colon"},
	} {
		if _, err := New(c.servers, c.o); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("New(%q, %+v) = %v, want an error containing %q", c.servers, c.o, err, c.want)
		}
	}
}
