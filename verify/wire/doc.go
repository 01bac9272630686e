// Package wire tests that redlatch and other lock libraries exclude each other, on one Redis server
// and on a quorum. The JavaScript clients are defined in node/, and the tests install them with npm
// in a temporary directory.
package wire
