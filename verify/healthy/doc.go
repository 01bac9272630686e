// Package healthy checks one rule on every networked store: while a healthy path to the store
// exists, holds survive and releases succeed, with default settings. It has only proofs, because it
// runs at the default TTL.
package healthy
