package servertest

import (
	"errors"
	"fmt"
	"net"
	"testing"
)

func TestZooKeeperReportsPortInUse(t *testing.T) {
	z := ZooKeeper(t, ZooKeeperConfig{})
	z.Kill(0)
	l, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", z.members[0].client))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if err := z.launch(0); err != nil {
		t.Fatal(err)
	}
	if err := z.awaitReady(0); !errors.Is(err, errPortTaken) {
		t.Errorf("error %v, want %v", err, errPortTaken)
	}
}
