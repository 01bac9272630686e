package servertest

import "testing"

func TestEtcdMemberRestartAndPause(t *testing.T) {
	t.Parallel()
	c := Etcd(t, EtcdConfig{Members: 3})
	c.Members[0].Kill()
	c.Members[0].Restart()
	c.Members[1].Pause()
	c.Members[1].Resume()
	if addrs := c.Addrs(); len(addrs) != 3 || addrs[0] == addrs[1] {
		t.Errorf("the members are at %q", addrs)
	}
}
