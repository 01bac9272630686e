//go:build unix && proof

package main

import (
	"strings"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

var small = scale{processes: 2, clients: 2}

// Every scenario must produce figures for every client. Their values are not checked.
func TestEveryScenarioProducesFigures(t *testing.T) {
	testScenarios(t, scenarios(small))
}

func testScenarios(t *testing.T, list []scenario) {
	redis := servertest.Redis(t, servertest.RedisConfig{})
	for _, s := range list {
		t.Run(s.name, func(t *testing.T) {
			r, err := s.run(server{RedisServer: redis, addr: redis.Addr()}, 1, 20*time.Millisecond)
			if err != nil {
				t.Fatal(err)
			}
			for _, client := range r.clients {
				if _, ok := r.value(client, failed); !ok {
					t.Errorf("%s has no figures", client)
				}
			}
			var all report
			all.add(r)
			for _, want := range append([]string{s.title, s.base}, r.clients...) {
				if text := all.String(); !strings.Contains(text, want) {
					t.Errorf("no %q in the report:\n%s", want, text)
				}
			}
		})
	}
}
