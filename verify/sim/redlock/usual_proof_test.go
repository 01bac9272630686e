//go:build proof

package redlock

const usual = 200
