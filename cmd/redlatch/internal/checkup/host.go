package checkup

import "errors"

// Host holds the facts about this host.
type Host struct {
	Daemon string // the time synchronization daemon; "" if none was found
	Synced bool   // the kernel reports a synchronized clock
	Err    error  // why Synced could not be read
}

const timesyncd = "systemd-timesyncd"

// Machine returns the findings for this host, or none on a system where it cannot be examined. The
// wall clock affects only displayed times and the fence that a client proposes to a quorum.
func Machine(h Host) []Finding {
	if errors.Is(h.Err, errors.ErrUnsupported) {
		return nil
	}
	return []Finding{named("host-clock", checkDaemon(h))}
}

// checkDaemon never warns, because leases do not depend on this host's wall clock.
func checkDaemon(h Host) Finding {
	switch {
	case h.Daemon == timesyncd:
		return finding(OK, "use chrony, which slews the clock, if this host also runs the store", "%s is present; it steps the clock for offsets of 0.4s or more", h.Daemon)
	case h.Daemon != "":
		return ok("%s is present", h.Daemon)
	case h.Err != nil:
		return unknown("", "cannot read the synchronization status (%v); leases are unaffected", h.Err)
	case h.Synced:
		return ok("the kernel reports a synchronized clock")
	}
	return finding(OK, "run chrony, unless a hypervisor sets the clock", "no time synchronization detected; leases are unaffected")
}
