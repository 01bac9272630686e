// Package names checks the names that Python's decorators build from the values of large libraries.
//
// The cases are in python/tests/names. The test installs their libraries, so it has the build tag proof.
package names
