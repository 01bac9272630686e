//go:build unix

package main

import (
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/testing/servertest"
)

func TestSellsExactlyTheStock(t *testing.T) {
	server := &redis.Options{Addr: servertest.Redis(t, servertest.RedisConfig{}).Addr(), ReadTimeout: servertest.Patience}
	if sold, err := run(t.Context(), server, redlatch.Config{OnUnavailable: redlatch.Wait}); err != nil || sold != stock {
		t.Errorf("run = %d, %v; want %d, nil", sold, err, stock)
	}
}
