// Package redlock tests package quorum on real Redis servers.
package redlock
