package checkup

import (
	"context"
	"testing"
)

func TestEtcdSpaceIsUnknownWithoutStatus(t *testing.T) {
	facts := etcdFacts{members: []member{{err: context.DeadlineExceeded}}}
	if got := facts.space(); got.Result != Unknown {
		t.Errorf("space = %+v, want an unknown result", got)
	}
}
