package admin

// systemLog: the event log wants a source that an installer has registered.
func systemLog(string) {}
