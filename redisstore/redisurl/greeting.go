package redisurl

import (
	"context"
	"errors"
	"fmt"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/driver"
)

// newServerClient returns a client of one server, with keepGreeting.
func newServerClient(o *redis.Options) *redis.Client {
	c := redis.NewClient(o)
	c.AddHook(keepGreeting{})
	return c
}

// keepGreeting is a hook that reports the error with which a server closes a new connection. go-redis
// takes that error for a rejection of HELLO, and would report only the closed connection.
type keepGreeting struct{}

func (keepGreeting) DialHook(next redis.DialHook) redis.DialHook { return next }

func (keepGreeting) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

func (keepGreeting) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		switch err := next(ctx, cmd); {
		case err == nil || cmd.Name() != "hello":
			return err
		case redis.HasErrorPrefix(err, "DENIED"): // protected mode
			return greetingError(driver.Denied, err)
		case redis.HasErrorPrefix(err, "max number of clients"):
			return greetingError(driver.Unavailable, err)
		default:
			return err
		}
	}
}

// greetingError hides the type of err from go-redis, and adds the wrapper that go-redis removes.
func greetingError(kind driver.Kind, err error) error {
	return fmt.Errorf("%w", &driver.Fault{Kind: kind, Err: errors.New(err.Error())})
}
