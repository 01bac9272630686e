package redisstore

import (
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/redisstore/internal/protocol"
)

func TestServerFiltersTheListedNames(t *testing.T) {
	t.Parallel()
	server := serve(t)
	const prefix = `a*[b]%.\ "@`
	rights := needed(t, Options{})
	as(t, server, "job", rights...)
	as(t, server, "noscripts", append(rights, "-eval", "-evalsha")...)
	storeOf := func(user string) *Store {
		return storeWith(t, &redis.Options{Addr: server.Addr(), Username: user, Password: "secret"}, Options{})
	}
	s := storeOf("job")

	// The matching names surround the end of each page, and have equal scores there.
	const near, perScore = 10, 7
	var want []string
	add := []string{"ZADD", s.keys.seals(), "1", prefix + "expired"}
	expiry := time.Now().Add(time.Hour).UnixMilli()
	for i := range 2*protocol.ListedPage + 3*near {
		name := fmt.Sprintf("other/%s%05d", prefix, i)
		if (i+near)%protocol.ListedPage < 3*near {
			name = fmt.Sprintf("%s%05d", prefix, i)
			want = append(want, name)
		}
		add = append(add, fmt.Sprint(expiry+int64(i/perScore)), name)
	}
	mustDo(t, server, add...)
	mustDo(t, server, "EXPIRE", s.keys.seals(), "3600")
	check := func(s *Store) {
		t.Helper()
		if got, err := s.recorded(t.Context(), prefix); err != nil || !slices.Equal(got, want) {
			t.Errorf("got %q, %v; want %q", got, err, want)
		}
	}

	mustDo(t, server, "CONFIG", "RESETSTAT")
	check(s)
	const limit = 20_000 // the whole list has about 300 kB
	if sent, err := strconv.Atoi(server.Info("stats")["total_net_output_bytes"]); err != nil || sent > limit {
		t.Errorf("the server sent %d bytes, %v; want at most %d", sent, err, limit)
	}
	check(storeOf("noscripts"))
}
