package admin

// systemLog does nothing, because the event log requires a source registered by an installer.
func systemLog(string) {}
