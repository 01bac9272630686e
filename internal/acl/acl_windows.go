package acl

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"unsafe"
)

// Rights is a mask of access rights.
type Rights uint32

// Each set also has the rights that let a user obtain it.
const (
	Control Rights = 0x10000000 | 0x80000 | 0x40000 // GENERIC_ALL, WRITE_OWNER, WRITE_DAC

	Read        = Control | syscall.GENERIC_READ | 0x1 // FILE_READ_DATA
	Delete      = Control | 0x10000                    // DELETE
	DeleteChild = Control | 0x40                       // FILE_DELETE_CHILD

	Write = Delete | DeleteChild | syscall.GENERIC_WRITE | 0x2 | 0x4 // FILE_WRITE_DATA, FILE_APPEND_DATA
)

var (
	advapi32        = syscall.NewLazyDLL("advapi32.dll")
	getSecurityInfo = advapi32.NewProc("GetSecurityInfo")
	setFileSecurity = advapi32.NewProc("SetFileSecurityW")
	parseDescriptor = advapi32.NewProc("ConvertStringSecurityDescriptorToSecurityDescriptorW")
)

const (
	fileObject = 1 // SE_FILE_OBJECT

	ownerInformation = 1
	daclInformation  = 4

	everyone = "S-1-1-0"
)

// User returns the SID of the process's user. Elevation does not change it.
var User = sync.OnceValues(func() (string, error) {
	token, err := syscall.OpenCurrentProcessToken()
	if err != nil {
		return "", err
	}
	defer token.Close()
	user, err := token.GetTokenUser()
	if err != nil {
		return "", err
	}
	return user.User.Sid.String()
})

// Name returns the name of an account for messages, or its SID if the name is unknown.
func Name(sid string) string {
	if parsed, err := syscall.StringToSid(sid); err == nil {
		if name, _, _, err := parsed.LookupAccount(""); err == nil {
			return name
		}
	}
	return sid
}

// A List is the owner of a file and the entries that allow access to it. It omits the entries that
// deny access, so it never understates access.
type List struct {
	user, owner string
	entries     []entry
}

type entry struct {
	sid         string
	rights      Rights
	inheritOnly bool // applies only to the files in a directory
}

// trusted reports whether sid is the user, can take over any file anyway, or adds no other user.
func (l List) trusted(sid string) bool {
	switch sid {
	case l.user,
		"S-1-5-18",     // SYSTEM
		"S-1-5-32-544", // Administrators, which owns the files that an elevated process creates
		"S-1-5-80-956008885-3418522649-1831038044-1853292631-2271478464", // TrustedInstaller, which owns C:\
		"S-1-3-0", // CREATOR OWNER
		"S-1-3-4": // OWNER RIGHTS
		return true
	}
	return strings.HasPrefix(sid, "S-1-15-") // an app container, whose user must also have access
}

// OtherOwner returns the SID of the owner if that is another user, or else "".
func (l List) OtherOwner() string {
	if l.trusted(l.owner) {
		return ""
	}
	return l.owner
}

// Other returns the SID of another user or group that has any of the rights, or "". If contents is
// true, it includes the rights that a directory gives to new files.
func (l List) Other(rights Rights, contents bool) string {
	for _, e := range l.entries {
		if e.rights&rights != 0 && (contents || !e.inheritOnly) && !l.trusted(e.sid) {
			return e.sid
		}
	}
	return ""
}

// Get returns the list of a file. It does not follow a final link.
func Get(path string) (l List, err error) {
	name, err := extended(path)
	if err != nil {
		return l, err
	}
	const readControl = 0x20000 // is not subject to sharing modes
	h, err := syscall.CreateFile(name, readControl, 0, nil, syscall.OPEN_EXISTING,
		syscall.FILE_FLAG_BACKUP_SEMANTICS|syscall.FILE_FLAG_OPEN_REPARSE_POINT, 0)
	if err != nil {
		return l, &fs.PathError{Op: "open", Path: path, Err: err}
	}
	defer func() { _ = syscall.CloseHandle(h) }()
	var (
		owner      *syscall.SID
		dacl       *aclHeader
		descriptor syscall.Handle
	)
	status, _, _ := getSecurityInfo.Call(uintptr(h), fileObject, ownerInformation|daclInformation,
		uintptr(unsafe.Pointer(&owner)), 0, uintptr(unsafe.Pointer(&dacl)), 0, uintptr(unsafe.Pointer(&descriptor)))
	if status != 0 {
		return l, &fs.PathError{Op: "GetSecurityInfo", Path: path, Err: syscall.Errno(status)}
	}
	defer free(descriptor)
	l.user, err = User()
	l.owner, l.entries = sidText(owner), dacl.entries()
	return l, err
}

// aclHeader and ace have the layouts of ACL and ACCESS_ALLOWED_ACE.
type (
	aclHeader struct{ _, _, count, _ uint16 }

	ace struct {
		kind, flags uint8
		size        uint16
		mask        Rights
		sid         uint32 // its first bytes
	}
)

func (h *aclHeader) entries() (all []entry) {
	const allowed, allowedIf, inheritOnly = 0, 9, 8 // ACCESS_ALLOWED_ACE_TYPE, its callback form, INHERIT_ONLY_ACE
	if h == nil {
		return []entry{{sid: everyone, rights: Control}} // as on FAT
	}
	offset := unsafe.Sizeof(*h)
	for range h.count {
		a := (*ace)(unsafe.Add(unsafe.Pointer(h), offset))
		if a.kind == allowed || a.kind == allowedIf {
			all = append(all, entry{sidText((*syscall.SID)(unsafe.Pointer(&a.sid))), a.mask, a.flags&inheritOnly != 0})
		}
		offset += uintptr(a.size)
	}
	return all
}

// sidText treats a missing or invalid SID as everyone.
func sidText(sid *syscall.SID) string {
	text, err := sid.String()
	if err != nil {
		return everyone
	}
	return text
}

// ErrNotDir is ERROR_DIRECTORY. On Windows, syscall.ENOTDIR is the error for a missing directory.
const ErrNotDir syscall.Errno = 267

// MkdirAll creates the missing directories of an absolute path. Only the user has access to them.
func MkdirAll(dir string) error {
	if info, err := os.Stat(dir); err == nil && info.IsDir() {
		return nil
	}
	if parent := filepath.Dir(dir); parent != dir {
		if err := MkdirAll(parent); err != nil {
			return err
		}
	}
	return withDescriptor("mkdir", dir, private(), func(name *uint16, descriptor uintptr) error {
		attributes := syscall.SecurityAttributes{SecurityDescriptor: descriptor}
		attributes.Length = uint32(unsafe.Sizeof(attributes))
		err := syscall.CreateDirectory(name, &attributes)
		if !errors.Is(err, fs.ErrExist) {
			return err
		}
		if info, err := os.Stat(dir); err != nil || !info.IsDir() {
			return ErrNotDir
		}
		return nil
	})
}

// MakePrivate gives only the user access to a file.
func MakePrivate(path string) error { return Set(path, private()) }

// Set replaces the entries of a file with those of a descriptor in SDDL.
func Set(path, sddl string) error {
	return withDescriptor("SetFileSecurity", path, sddl, func(name *uint16, descriptor uintptr) error {
		if ok, _, err := setFileSecurity.Call(uintptr(unsafe.Pointer(name)), daclInformation, descriptor); ok == 0 {
			return err
		}
		return nil
	})
}

// private returns a descriptor that inherits nothing and allows only the user.
func private() string {
	user, _ := User() // without one, the descriptor is invalid
	return "O:" + user + "D:P(A;OICI;FA;;;" + user + ")"
}

// withDescriptor calls f with path and sddl in the forms that Windows takes.
func withDescriptor(op, path, sddl string, f func(name *uint16, descriptor uintptr) error) error {
	name, err := extended(path)
	if err != nil {
		return err
	}
	text, err := syscall.UTF16PtrFromString(sddl)
	if err != nil {
		return err
	}
	var descriptor syscall.Handle
	ok, _, err := parseDescriptor.Call(uintptr(unsafe.Pointer(text)), 1, uintptr(unsafe.Pointer(&descriptor)), 0)
	if ok != 0 {
		defer free(descriptor)
		err = f(name, uintptr(descriptor))
	}
	if err != nil {
		return &fs.PathError{Op: op, Path: path, Err: err}
	}
	return nil
}

func free(memory syscall.Handle) { _, _ = syscall.LocalFree(memory) }

// extended returns a path in a form that is not limited to MAX_PATH characters.
func extended(path string) (*uint16, error) {
	path, err := filepath.Abs(path)
	if err != nil {
		return nil, err
	}
	if path[1] == ':' {
		path = `\\?\` + path
	}
	return syscall.UTF16PtrFromString(path)
}
