package host

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/subpath"
	"github.com/mesh-control/mesh/reconcile/host/engine"
)

// isPrivateSecretFileWithoutOwner reports whether w is a secret file that declares no owner and gives no
// access to group or others. For such a file, the host decides which users may read it.
func isPrivateSecretFileWithoutOwner(w DesiredResource) bool {
	mode, err := files.ParseMode(w.Mode, defaultFileMode(w.Resource))
	return isSecretFile(w.Resource) && w.Owner == "" && err == nil && mode&0o077 == 0
}

// grantContainersSecretAccess makes each secret file of the module readable by the users of the containers that mount it.
func (pw *pathWriter) grantContainersSecretAccess(ctx context.Context, p *modulePlan, containers []engine.Container) error {
	for _, w := range p.resources {
		record := pw.owned.get(w.ID)
		if !isPrivateSecretFileWithoutOwner(w) || record.Spec != w.Spec || record.Path == "" {
			continue
		}
		readers, err := pw.containerFiles.uidsMountingFile(ctx, record.Path, containers)
		if err != nil {
			return err
		}
		if slices.Equal(readers, record.Readers) {
			continue
		}
		if err := setFileReaders(record.Path, readers); err != nil {
			return err
		}
		record.Readers = readers
		if err := pw.owned.set(w.ID, record); err != nil {
			return err
		}
	}
	return nil
}

// uidsMountingFile returns the sorted uids of the containers that mount a file, or nil if all of them run as root.
func (s *containerFileStore) uidsMountingFile(ctx context.Context, file string, containers []engine.Container) ([]int, error) {
	var uids []int
	for _, c := range containers {
		if slices.ContainsFunc(c.Mounts, func(m engine.Mount) bool { return m.Source != "" && subpath.Within(file, m.Source) }) {
			user, err := s.lookupUser(ctx, c, c.User)
			if err != nil {
				return nil, err
			}
			uids = append(uids, user.UID)
		}
	}
	slices.Sort(uids)
	if uids = slices.Compact(uids); slices.Equal(uids, []int{0}) {
		return nil, nil
	}
	return uids, nil
}

// lookupUser resolves a user name in a container to a uid and gid. Every update calls it, so the
// result is cached per container definition.
func (s *containerFileStore) lookupUser(ctx context.Context, c engine.Container, user string) (files.Owner, error) {
	key := c.Labels[engine.LabelSpec] + " " + user
	if cached, ok := s.users.Load(key); ok {
		return cached.(files.Owner), nil
	}
	uid, gid, err := s.engine.LookupUser(ctx, c.ID, user)
	owner := files.Owner{UID: uid, GID: gid}
	if err == nil {
		s.users.Store(key, owner)
	}
	return owner, err
}

// writeSharedSecret atomically replaces a secret file. It gives readerUIDs access to the new file before
// renaming it into place, so those users can read the secret throughout.
func writeSharedSecret(name string, content []byte, mode fs.FileMode, readerUIDs []int) error {
	next := filepath.Join(filepath.Dir(name), "."+filepath.Base(name)+".mesh-new")
	defer os.Remove(next)
	if err := files.Write(next, content, mode, files.KeepOwner); err != nil {
		return err
	}
	if err := setFileReaders(next, readerUIDs); err != nil {
		return err
	}
	if err := os.Rename(next, name); err != nil {
		return err
	}
	return files.SyncDirectory(filepath.Dir(name))
}

const aclAttribute = "system.posix_acl_access"

// setFileReaders lets the uids in readers read a file: the first becomes its owner, and the others are listed
// in a POSIX ACL. It does not follow a symlink, because a container may be able to write to the directory.
func setFileReaders(name string, readers []int) error {
	if len(readers) == 0 {
		readers = []int{os.Geteuid()}
	}
	f, err := os.OpenFile(name, os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	err = unix.Fsetxattr(int(f.Fd()), aclAttribute, encodeACL(info.Mode(), readers[1:]), 0)
	rootAndOneUser := len(readers) == 2 && readers[0] == 0
	if errors.Is(err, unix.ENOTSUP) && (len(readers) == 1 || rootAndOneUser) {
		readers, err = readers[len(readers)-1:], nil // without ACL support, make the non-root reader the owner; root can read the file anyway
	}
	if err != nil {
		return fmt.Errorf(`give uids %v read access to secret file %s: %w; set "owner" and "mode" on the secret, or use the container's "files"`,
			readers, name, err)
	}
	return f.Chown(readers[0], -1)
}

// encodeACL returns a POSIX ACL in the kernel's binary format. The ACL keeps the owner's permissions and
// gives the listed users read access.
func encodeACL(mode fs.FileMode, uids []int) []byte {
	const version, read, noID = 2, 4, math.MaxUint32
	const owner, user, group, mask, other = 0x01, 0x02, 0x04, 0x10, 0x20
	acl := binary.LittleEndian.AppendUint32(nil, version)
	add := func(tag, permissions uint16, id uint32) {
		acl = binary.LittleEndian.AppendUint16(acl, tag)
		acl = binary.LittleEndian.AppendUint16(acl, permissions)
		acl = binary.LittleEndian.AppendUint32(acl, id)
	}
	add(owner, uint16(mode.Perm()>>6), noID)
	for _, uid := range uids {
		add(user, read, uint32(uid))
	}
	add(group, 0, noID)
	if len(uids) > 0 {
		add(mask, read, noID)
	}
	add(other, 0, noID)
	return acl
}

// sharedFileInfo hides the group read bit in a secret file's mode. Linux sets that bit when an ACL lets other
// users read the file, and the host would mistake the bit for an unwanted permission change.
type sharedFileInfo struct{ fs.FileInfo }

func (i sharedFileInfo) Mode() fs.FileMode { return i.FileInfo.Mode() &^ 0o040 }
