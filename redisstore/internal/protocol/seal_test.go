package protocol

import (
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/lease"
)

func TestSealLastsThroughItsLastMillisecond(t *testing.T) {
	want := lease.Seal{For: time.Millisecond, Value: "done"}
	if got := ParseSeal(SealText(want), 0); got != want {
		t.Errorf("a seal with a PTTL of 0 is %+v, want %+v", got, want)
	}
}

func TestSealThatEndsBetweenItsReadsDoesNotBlock(t *testing.T) {
	gone := redis.NewDurationResult(missingKeyTTL, nil)
	missing := stringRead{redis.NewStringResult("", redis.Nil), gone}
	read := nameRead{
		lock: missing, last: missing, sealed: stringRead{redis.NewStringResult(SealText(lease.Seal{Value: "done"}), nil), gone},
		stone: redis.NewIntResult(0, nil), clock: redis.NewTimeCmdResult(time.Now(), nil),
	}
	state, err := read.read()
	if err != nil {
		t.Fatal(err)
	}
	if r := state.joined(JoinRequest{ID: lease.NewID(), TTL: time.Minute}); r.State != "held" {
		t.Errorf("the join is %q, want held", r.State)
	}
}
