//go:build unix && !linux

package servertest

func tempRoot() string { return "" }
