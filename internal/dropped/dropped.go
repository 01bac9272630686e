// Package dropped reports that the lock table of a SQL store has disappeared. The store's next write
// creates an empty table, which would otherwise hide the loss.
package dropped

import "log/slog"

// Warn passes the warning about a table to onWarning. If that is nil, it logs to [slog.Default].
func Warn(onWarning func(message string), table string) {
	message := "the lock table " + table + " was dropped or renamed, so its locks, pauses and records of completed jobs are lost, " +
		"and jobs may overlap or run again: if a migration tool such as Alembic dropped it, make the tool ignore this table"
	if onWarning == nil {
		slog.Warn("redlatch: " + message)
		return
	}
	onWarning(message)
}
