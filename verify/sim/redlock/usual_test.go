//go:build !proof

package redlock

const usual = 12
