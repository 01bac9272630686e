package checkup

import (
	"context"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

func TestEtcdSpaceIsUnknownWithoutStatus(t *testing.T) {
	hosts := []etcdHost{{statusErr: context.DeadlineExceeded, alarms: new(clientv3.AlarmResponse)}}
	if got := checkEtcdSpace(hosts); got.Result != Unknown {
		t.Errorf("space = %+v, want an unknown result", got)
	}
}

func TestEtcdMemberThatDeniesStatusIsNotUnreachable(t *testing.T) {
	host := etcdHost{statusErr: rpctypes.ErrPermissionDenied}
	if got := findingOf(t, host.check(), "member"); got.Result != Unknown {
		t.Errorf("member = %+v, want an unknown result", got)
	}
}

func TestEtcdProxiesMustNotMixWithMembers(t *testing.T) {
	for roles, want := range map[[2]hostRole]Result{
		{roleVoter, roleLearner}: OK,
		{roleProxy, roleProxy}:   OK,
		{roleVoter, roleProxy}:   Warn,
		{roleVoter, roleUnknown}: Unknown,
	} {
		if got := checkProxies([]etcdHost{{role: roles[0]}, {role: roles[1]}}); got.Result != want {
			t.Errorf("roles %v: %+v, want %s", roles, got, want)
		}
	}
}
