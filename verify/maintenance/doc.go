// Package maintenance tests that locks and jobs survive routine maintenance and common faults, on
// each supported topology, proxy and pooler. Its tests are proofs.
//
// Each row of the table starts real servers and the same workload, causes an event, and confirms
// that the event happened. The workload uses only the command and the Python package, so
// REDLATCH_BIN and PYTHONPATH can select those of another release.
//
// While a job runs, it holds a kernel lock on a witness file. A job that cannot lock that file is a
// second holder. This check needs no clock.
package maintenance
