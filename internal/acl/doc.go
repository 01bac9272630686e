// Package acl reads and sets the access control lists of files on Windows. It is empty on other
// systems.
package acl
