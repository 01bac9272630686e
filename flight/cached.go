package flight

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"time"

	"github.com/redlatch/redlatch"
)

// Cache is the application's cache, such as Redis or Memcached. It may evict any key at any time.
type Cache interface {
	// Get returns nil and no error if the key is absent.
	Get(ctx context.Context, key string) ([]byte, error)
	Set(ctx context.Context, key string, value []byte, ttl time.Duration) error
}

// These are shared with the Python package; see docs/agent.md.
const (
	versionPrefix = "redlatch:version:"
	valuePrefix   = "redlatch:value:"
	lockSuffix    = "@fill"

	notifyFor = 5 * time.Second // how long the lock store announces a load to its waiters
	maxLoad   = time.Hour       // a longer load shortens the lifetime of its value
)

// Cached keeps values in a [Cache], and uses the lock store only on a miss. A string or []byte is
// stored as is, and any other type as JSON. It is safe for concurrent use.
//
// An entry has two keys. A load writes a random version to the first before it starts, and stores
// that version with its value in the second. A value counts only while the two agree, so a load that
// started before [Cached.Forget] cannot restore an outdated value, even after losing its lock:
//
//	A: version = 1, reads the old row ............................ value = (1, old row)
//	B:                     updates the row, Forget: version = none
//	C:                                                                                   a miss
type Cached[T any] struct {
	group  *Group
	cache  Cache
	prefix string
}

// WithCache returns a Cached that coordinates its loads with g. The keys in the cache include the
// Prefix of g's Locker.
func WithCache[T any](g *Group, cache Cache) *Cached[T] {
	_, prefix := g.locks.Store()
	return &Cached[T]{g, cache, prefix}
}

// Do is like [Group.Do], and also returns the cache's errors. A value that was evicted, or that does
// not decode as a T, is loaded again. The load's lock is named key@fill.
func (c *Cached[T]) Do(ctx context.Context, key string, good time.Duration, f func(ctx context.Context) (T, error)) (value T, err error) {
	if err := checkLifetime(good); err != nil {
		return value, err
	}
	for announced := ""; ; {
		var version string
		if value, version, err = c.read(ctx, key); err != nil || version != "" {
			return value, err
		}
		if announced != "" { // the value has been evicted or forgotten since
			if err := c.group.ForgetIf(ctx, key+lockSuffix, announced); err != nil {
				return value, err
			}
		}
		led := false
		announced, err = c.group.Do(ctx, key+lockSuffix, max(notifyFor, c.group.o.ShareErrors), func(ctx context.Context) (version string, err error) {
			led = true
			if value, version, err = c.read(ctx, key); err == nil && version == "" {
				value, version, err = c.load(ctx, key, good, f)
			}
			return version, err
		})
		if led || err != nil {
			return value, err
		}
	}
}

// Forget invalidates the value, and that of any load in flight. It makes no call to the lock store.
func (c *Cached[T]) Forget(ctx context.Context, key string) error {
	return c.cache.Set(ctx, versionPrefix+c.prefix+key, []byte("none"), time.Second)
}

// read returns the current value and its version, which is empty on a miss.
func (c *Cached[T]) read(ctx context.Context, key string) (T, string, error) {
	var zero T
	version, err := c.cache.Get(ctx, versionPrefix+c.prefix+key)
	if err != nil || len(version) == 0 {
		return zero, "", err
	}
	entry, err := c.cache.Get(ctx, valuePrefix+c.prefix+key)
	if err != nil {
		return zero, "", err
	}
	rest, current := bytes.CutPrefix(entry, []byte(string(version)+" "))
	if !current {
		return zero, "", nil
	}
	if value, ok := decode[T](rest); ok {
		return value, string(version), nil
	}
	return zero, "", nil
}

func (c *Cached[T]) load(ctx context.Context, key string, good time.Duration, f func(ctx context.Context) (T, error)) (value T, version string, err error) {
	version = rand.Text()
	if err := c.cache.Set(ctx, versionPrefix+c.prefix+key, []byte(version), good+maxLoad); err != nil {
		return value, "", err
	}
	if value, err = f(ctx); err != nil {
		return value, "", err
	}
	entry, err := encode([]byte(version+" "), value)
	if err != nil {
		return value, "", fmt.Errorf("%w: the value of %q cannot be cached: %w", redlatch.ErrInvalid, key, err)
	}
	if ctx.Err() != nil {
		return value, version, nil //nolint:nilerr // the lock is lost, so the cache may have a newer value
	}
	return value, version, c.cache.Set(ctx, valuePrefix+c.prefix+key, entry, good)
}

// encode appends the value's encoding, a newline and the value to entry.
func encode[T any](entry []byte, value T) ([]byte, error) {
	switch v := any(&value).(type) {
	case *string:
		return append(append(entry, "text\n"...), *v...), nil
	case *[]byte:
		return append(append(entry, "bytes\n"...), *v...), nil
	}
	data, err := json.Marshal(value)
	return append(append(entry, "json\n"...), data...), err
}

func decode[T any](entry []byte) (value T, ok bool) {
	encoding, data, _ := bytes.Cut(entry, []byte("\n"))
	raw := string(encoding) == "text" || string(encoding) == "bytes"
	switch v := any(&value).(type) {
	case *string:
		*v = string(data)
		return value, raw
	case *[]byte:
		*v = bytes.Clone(data) // a cache in memory may return its own copy
		return value, raw
	}
	ok = string(encoding) == "json" && json.Unmarshal(data, &value) == nil
	return value, ok
}
