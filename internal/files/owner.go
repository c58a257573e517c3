package files

import (
	"fmt"
	"io/fs"
	"os/user"
	"strconv"
	"strings"
)

// Owner is a numeric user and group. A value of -1 leaves that id unchanged.
type Owner struct{ UID, GID int }

// KeepOwner leaves a file's user and group unchanged.
var KeepOwner = Owner{-1, -1}

// ParseOwner parses "user" or "user:group", as names or numbers. If the group is omitted, a user name implies
// that user's primary group, and a numeric UID implies the GID with the same number.
func ParseOwner(text string) (Owner, error) {
	if text == "" {
		return KeepOwner, nil
	}
	name, group, hasGroup := strings.Cut(text, ":")
	o := KeepOwner
	if id, err := strconv.Atoi(name); err == nil {
		o.UID, o.GID = id, id
	} else {
		found, err := user.Lookup(name)
		if err != nil {
			return o, fmt.Errorf("resolve file owner %q: look up user: %w", text, err)
		}
		o.UID, _ = strconv.Atoi(found.Uid)
		o.GID, _ = strconv.Atoi(found.Gid)
	}
	if !hasGroup {
		return o, nil
	}
	if id, err := strconv.Atoi(group); err == nil {
		o.GID = id
		return o, nil
	}
	found, err := user.LookupGroup(group)
	if err != nil {
		return o, fmt.Errorf("resolve file owner %q: look up group: %w", text, err)
	}
	o.GID, err = strconv.Atoi(found.Gid)
	return o, err
}

// specialBits maps the Unix setuid, setgid and sticky bits to their [fs.FileMode] equivalents.
var specialBits = map[uint64]fs.FileMode{0o4000: fs.ModeSetuid, 0o2000: fs.ModeSetgid, 0o1000: fs.ModeSticky}

// ParseMode parses an octal file mode. It returns defaultMode for an empty string.
func ParseMode(text string, defaultMode fs.FileMode) (fs.FileMode, error) {
	if text == "" {
		return defaultMode, nil
	}
	bits, err := strconv.ParseUint(text, 8, 12)
	if err != nil {
		return 0, fmt.Errorf("parse file mode %q: %w", text, err)
	}
	mode := fs.FileMode(bits).Perm()
	for bit, flag := range specialBits {
		if bits&bit != 0 {
			mode |= flag
		}
	}
	return mode, nil
}

// FormatMode returns a file mode in the octal form that [ParseMode] reads.
func FormatMode(mode fs.FileMode) string {
	bits := uint64(mode.Perm())
	for bit, flag := range specialBits {
		if mode&flag != 0 {
			bits |= bit
		}
	}
	return fmt.Sprintf("%04o", bits)
}
