//go:build unix

package admin

import "log/syslog"

// systemLog writes line to syslog, if it is available.
func systemLog(line string) {
	w, err := syslog.New(syslog.LOG_NOTICE|syslog.LOG_AUTH, "redlatch")
	if err != nil {
		return
	}
	_ = w.Notice(line) // best effort
	_ = w.Close()
}
