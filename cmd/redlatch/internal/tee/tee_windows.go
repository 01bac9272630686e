package tee

import (
	"errors"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/child"
)

// New fails, because Windows has no way to hand over a pipe that a descendant keeps open.
func New(*child.Command, int) (*Tee, error) {
	return nil, errors.New("on Windows it requires --chronic")
}
