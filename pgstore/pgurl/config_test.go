package pgurl

import (
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/opener"
	"github.com/redlatch/redlatch/internal/storeurl"
)

// A new connection may need a password that has expired.
func TestPoolKeepsWorkingConnections(t *testing.T) {
	u, err := storeurl.Parse("postgres://app@db.example/app?sslmode=disable")
	if err != nil {
		t.Fatal(err)
	}
	config, err := poolConfig(u, opener.Options{})
	if err != nil {
		t.Fatal(err)
	}
	if config.MaxConnLifetime < 365*24*time.Hour {
		t.Errorf("connections are replaced after %v", config.MaxConnLifetime)
	}
}
