package doctorcmd

import (
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/app"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/checkup"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/console"
	"github.com/redlatch/redlatch/internal/storeurl"
)

func TestRedlockAddressesAreCheckedConcurrently(t *testing.T) {
	var hosts []string
	var nodes []checkup.Node
	for range 3 {
		server, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer server.Close()
		hosts = append(hosts, server.Addr().String())
		nodes = append(nodes, checkup.Node{Name: server.Addr().String(), Facts: new(checkup.Facts)})
	}
	nodes[1].Reach = errors.New("connection refused")
	u, err := storeurl.Parse("redlock://" + strings.Join(hosts, ","))
	if err != nil {
		t.Fatal(err)
	}
	// Each check begins by reading the password.
	var begun atomic.Int64
	bothBegun := make(chan struct{})
	a := &app.App{Console: console.New(io.Discard, io.Discard), Password: func() (string, error) {
		if begun.Add(1) == 2 {
			close(bothBegun)
		}
		select {
		case <-bothBegun:
		case <-time.After(time.Minute):
			t.Error("one check waited for another")
		}
		return "", errors.New("no password")
	}}
	var checked []string
	for _, f := range checkRedisAddresses(a, u, nodes) {
		checked = append(checked, f.Server)
	}
	if want := []string{hosts[0], hosts[2]}; !slices.Equal(checked, want) {
		t.Errorf("the findings are for %q, want %q", checked, want)
	}
}
