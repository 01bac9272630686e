package child

import "errors"

// NewTee fails, because Windows has no way to hand over a pipe that a descendant keeps open.
func NewTee(*Command, int) (*Tee, error) { return nil, errors.New("on Windows it requires --chronic") }
