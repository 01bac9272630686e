package storeurl

import "testing"

func TestConnectionLimit(t *testing.T) {
	for query, want := range map[string]int{
		"": 0, "pool=3": 3, "pool_size=2": 2, "connection_limit=1": 1, "connectionLimit=7": 7, "pool_max_conns=2": 2, "maxPoolSize=2": 2,
		"Maximum%20Pool%20Size=2": 2, "max_connections=2": 2, "MAX_CONNS=2": 2, "maxOpenConns=2": 2, "pool=5&pool_size=2&connection_limit=9": 2,
		"pool_size=0": 0, "pool_size=-1": 0, "pool=true": 0, "pool_size=2&pool=": 2, "pool_recycle=2": 0, "minPoolSize=2": 0,
	} {
		for _, base := range []string{"mysql://h/d?", "postgres://h/d?"} {
			if u, err := Parse(base + query); err != nil || u.MaxConns != want {
				t.Errorf("%s%s: the limit is %d, %v; want %d", base, query, u.MaxConns, err, want)
			}
		}
	}
}

func TestRedisConnectionLimit(t *testing.T) {
	for query, want := range map[string]int{
		"": 0, "max_connections=4": 4, "pool_size=2": 2, "max_active_conns=3&pool_size=9": 3,
		"max_connections=0": 0, "max_connections=None": 0, "max_connections": 0, "max_idle_conns=2": 0,
	} {
		for _, base := range []string{"redis://h?", "redis+sentinel://h/s?", "redis+cluster://h?", "redlock://a,b,c?"} {
			if u, err := Parse(base + query); err != nil || u.MaxConns != want {
				t.Errorf("%s%s: the limit is %d, %v; want %d", base, query, u.MaxConns, err, want)
			}
		}
	}
}
