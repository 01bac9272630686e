//go:build unix

package admin

import "log/syslog"

// systemLog tells the system's log, where those look who watch over a host.
func systemLog(line string) {
	w, err := syslog.New(syslog.LOG_NOTICE|syslog.LOG_AUTH, "redlatch")
	if err != nil {
		return
	}
	_ = w.Notice(line) // the record is in our own log, if it has one
	_ = w.Close()
}
