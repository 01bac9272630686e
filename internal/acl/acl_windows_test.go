package acl

import (
	"cmp"
	"syscall"
	"testing"
	"unsafe"
)

// parse returns the list of a descriptor in SDDL, as the given user sees it.
func parse(t *testing.T, user, sddl string) List {
	t.Helper()
	l := List{user: user}
	err := withDescriptor("parse", ".", sddl, func(_ *uint16, descriptor uintptr) error {
		base := unsafe.Add(nil, descriptor)
		offsets := (*struct{ _, owner, _, _, dacl uint32 })(base) // SECURITY_DESCRIPTOR_RELATIVE
		l.owner = sidText((*syscall.SID)(unsafe.Add(base, offsets.owner)))
		l.entries = (*aclHeader)(unsafe.Add(base, offsets.dacl)).entries()
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// Wine has none of these descriptors, and a hosted runner has only some.
func TestDefaultDescriptors(t *testing.T) {
	const (
		user       = "S-1-5-21-1-2-3-1001"
		installer  = "S-1-5-80-956008885-3418522649-1831038044-1853292631-2271478464"
		admins     = "(A;OICI;FA;;;SY)(A;OICI;FA;;;BA)"
		readers    = admins + "(A;OICI;0x1200a9;;;BU)"
		modifiers  = readers + "(A;;0x1301bf;;;AU)(A;OICIIO;SDGXGWGR;;;AU)"
		profile    = "D:P" + admins + "(A;OICI;FA;;;" + user + ")"
		ancestor   = Delete | DeleteChild
		volumeRoot = DeleteChild
	)
	for _, test := range []struct {
		name, sddl string
		rights     Rights
		other      string
	}{
		{"system drive", "O:" + installer + "D:" + readers + "(A;;LC;;;AU)(A;OICIIO;SDGXGWGR;;;AU)", volumeRoot, ""},
		{"server's drive", "O:BAD:" + readers + "(A;OICIIO;GA;;;CO)(A;CI;LC;;;BU)(A;CIIO;DC;;;BU)", volumeRoot, ""},
		{"data drive", "O:SYD:" + modifiers, volumeRoot, ""},
		{"Users", "O:SYD:P" + readers + "(A;;0x1200a9;;;WD)(A;OICIIO;GXGR;;;WD)", ancestor, ""},
		{"ProgramData", "O:SYD:P" + readers + "(A;OICIIO;GA;;;CO)(A;CI;DCLCRPCR;;;BU)", ancestor, ""},
		{"profile", "O:SY" + profile, Write, ""},
		{"capability", "O:" + user + profile + "(A;OICI;FA;;;S-1-15-3-1-2-3-4)", Write, ""},
		{"Python's mkdtemp, elevated", "O:BAD:P" + admins + "(A;OICI;FA;;;S-1-3-4)", Write, ""},

		{"directory in a drive's root", "O:" + user + "D:" + modifiers, ancestor, "S-1-5-11"},
		{"writable files", "O:" + user + profile + "(A;OIIO;GW;;;BU)", Write, "S-1-5-32-545"},
		{"another user's mkdtemp", "O:S-1-5-21-1-2-3-1002D:P" + admins + "(A;OICI;FA;;;S-1-3-4)", Write, "S-1-5-21-1-2-3-1002"},
	} {
		l := parse(t, user, test.sddl)
		if got := cmp.Or(l.OtherOwner(), l.Other(test.rights, test.rights == Write)); got != test.other {
			t.Errorf("%s: other user %q, want %q", test.name, got, test.other)
		}
	}
}
