package register

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/testing/hookstore"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/memstore"
	"github.com/redlatch/redlatch/quorum"
)

// servers are the members of a quorum.
type servers []driver.Store

func withServers(t *testing.T, name string, n int, test func(t *testing.T, s servers)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			var s servers
			for range n {
				server := memstore.New()
				_, err := server.Node(t.Context()) // starts its uptime
				check(t, err)
				s = append(s, server)
			}
			time.Sleep(2 * quorum.DefaultLongestTTL) // until they can vote
			test(t, s)
		})
	})
}

// client calls use with a new client, whose calls fail if fails returns true.
func (s servers) client(t *testing.T, fails func(server int, c hookstore.Call) bool, use func(Register)) {
	var members []quorum.Member
	for i, server := range s {
		members = append(members, quorum.Member{Name: fmt.Sprint(i), Store: hookstore.New(server, func(_ context.Context, c hookstore.Call) error {
			if fails(i, c) {
				return &driver.Fault{Kind: driver.Unavailable, Err: errNetwork}
			}
			return c.Send()
		})})
	}
	q, err := quorum.New(members, quorum.Options{})
	if err != nil {
		t.Error(err)
		return
	}
	defer q.Close()
	use(Register{q, "r"})
}

func without(down int) func(int, hookstore.Call) bool {
	return func(server int, _ hookstore.Call) bool { return server == down }
}

// interrupt leaves the register as a writer does whose seal reaches only server 0.
func (s servers) interrupt(t *testing.T, text string, keep time.Duration) {
	s.client(t, without(-1), func(r Register) {
		current, spare, err := r.readSlots(t.Context(), secondRead)
		check(t, err)
		check(t, r.removeSpare(t.Context(), current, spare))
		synctest.Wait()
		check(t, Create(t.Context(), s[0], r.slotName(spare.index), format(lease.NextTicket(current.version, 0, 0, time.Now()), text), keep))
	})
}

func TestUnconfirmedVersionDoesNotDisplaceTheLastOne(t *testing.T) {
	withServers(t, "", 3, func(t *testing.T, s servers) {
		s.client(t, without(-1), func(r Register) { insertAll(t, r, "ab") })
		s.interrupt(t, "abx", 2*time.Hour)
		s.client(t, without(1), func(r Register) { // a writer that stops before it stores its version
			_ = r.Update(t.Context(), func(Value) (string, time.Duration, error) { return "", 0, errNetwork })
		})
		for down := -1; down < len(s); down++ {
			s.client(t, without(down), func(r Register) { wantText(t, r, "abx") })
		}
	})
}

func TestFailedUpdateDoesNotHideALaterOne(t *testing.T) {
	withServers(t, "", 3, func(t *testing.T, s servers) {
		s.client(t, without(-1), func(r Register) { insertAll(t, r, "ab") })
		s.client(t, without(0), func(r Register) { // it reads before the failed writer, and writes after it
			insertAll(t, frozen(r, 4, func() {
				time.Sleep(time.Millisecond)
				s.interrupt(t, "abx", 2*time.Hour)
				time.Sleep(time.Millisecond)
			}), "c")
		})
		for down := -1; down < len(s); down++ {
			s.client(t, without(down), func(r Register) { wantText(t, r, "abc") })
		}
	})
}

// fastClock is a server whose clock is ahead.
type fastClock struct{ driver.Store }

func (s fastClock) Inspect(ctx context.Context, name string) (lease.Queue, error) {
	q, err := s.Store.Inspect(ctx, name)
	q.Now = q.Now.Add(30 * time.Second)
	return q, err
}

func TestFailedUpdateWithAFastClockDoesNotHideALaterOne(t *testing.T) {
	withServers(t, "", 3, func(t *testing.T, s servers) {
		s.client(t, without(-1), func(r Register) { insertAll(t, r, "ab") })
		s[0] = fastClock{s[0]}
		var locked atomic.Bool
		s.client(t, func(server int, c hookstore.Call) bool {
			if server == 1 && c.Method == "Join" {
				locked.Store(true)
			}
			return server == 2 || server == 1 && c.Method == "Leave" && locked.Load()
		}, func(r Register) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Microsecond)
			defer cancel()
			if r.Update(ctx, insert('x')) == nil {
				t.Error("an update on one server succeeded")
			}
		})
		s.client(t, without(0), func(r Register) { insertAll(t, r, "c") })
		s.client(t, without(2), func(r Register) { wantText(t, r, "abc") })
	})
}

func TestFailedFirstUpdateDoesNotAdmitTwoWriters(t *testing.T) {
	withServers(t, "", 3, func(t *testing.T, s servers) {
		s.interrupt(t, "x", time.Hour)
		completed := "a"
		s.client(t, without(0), func(r Register) {
			insertAll(t, frozen(r, 6, func() { // before the release
				s.client(t, without(2), func(r Register) {
					ctx, cancel := context.WithTimeout(t.Context(), writerTTL/4)
					defer cancel()
					if r.Update(ctx, insert('b')) == nil {
						completed += "b"
					}
				})
			}), "a")
		})
		s.client(t, without(-1), func(r Register) {
			if v, err := r.Read(t.Context()); err != nil || strings.Trim(completed, v.Text) != "" {
				t.Errorf("Read = %q, %v after the updates %q", v.Text, err, completed)
			}
		})
	})
}

func TestServerThatRejectsWritesDoesNotBlockUpdates(t *testing.T) {
	for rejecting := 3; rejecting < 5; rejecting++ {
		withServers(t, fmt.Sprint("server ", rejecting), 5, func(t *testing.T, s servers) {
			s.client(t, func(server int, _ hookstore.Call) bool { return server >= 3 }, func(r Register) { insertAll(t, r, "ab") })
			s.client(t, func(server int, c hookstore.Call) bool {
				if server != rejecting {
					time.Sleep(time.Millisecond)
				}
				return server == 0 || server == rejecting && c.Method != "Inspect"
			}, func(r Register) {
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				check(t, r.Update(ctx, insert('c')))
				wantText(t, r, "abc")
			})
		})
	}
}

func TestUpdatesContinueWhileServersTakeTurnsToFail(t *testing.T) {
	withServers(t, "", 3, func(t *testing.T, s servers) {
		const letters = "abcdefg"
		for i := range letters {
			s.client(t, without(i%len(s)), func(r Register) {
				wantText(t, r, letters[:i])
				insertAll(t, r, letters[i:i+1])
			})
		}
	})
}

func TestDeleteIsNotUndoneByAServerThatMissedIt(t *testing.T) {
	withServers(t, "three", 3, func(t *testing.T, s servers) {
		s.client(t, without(-1), func(r Register) { insertAll(t, r, "ab") })
		s.client(t, without(0), func(r Register) { check(t, r.Delete(t.Context())) })
		for down := range s {
			s.client(t, without(down), func(r Register) { wantText(t, r, "") })
		}
	})
}
