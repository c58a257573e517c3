package mirror

import (
	"context"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// Survey summarises trees without reading their files.
type Survey struct {
	Bytes   int64     // in use on the disk
	Changed time.Time // the latest change of any entry
	Mapped  bool      // a process can write to a file without changing its times
	digest  [sha256.Size]byte
}

// TakeSurvey surveys trees.
func TakeSurvey(ctx context.Context, trees ...Tree) (s Survey, err error) {
	const statBlockSize = 512
	mapped, hash := mappedInodes(), sha256.New()
	for _, tree := range trees {
		_, err := walk(ctx, tree, func(e *entry) error {
			s.Bytes += e.stat.Blocks * statBlockSize
			s.Mapped = s.Mapped || (e.is(unix.S_IFREG) && mapped[e.stat.Ino])
			if e.changed().After(s.Changed) {
				s.Changed = e.changed()
			}
			_, err := fmt.Fprintln(hash, e.stat.Ino, e.stat.Size, e.stat.Ctim.Nano())
			return err
		})
		if err != nil {
			return s, err
		}
	}
	hash.Sum(s.digest[:0])
	return s, nil
}

// UnchangedSince reports whether nothing has been written between an earlier survey and this one.
func (s Survey) UnchangedSince(earlier Survey) bool {
	return s.digest == earlier.digest && !s.Mapped && !earlier.Mapped
}

// mappedInodes returns the inode numbers of the files that any process has mapped shared and writable. It ignores their devices,
// which differ from those of stat on Btrfs.
func mappedInodes() map[uint64]bool {
	const permissionsField, inodeField = 1, 4
	mapped := map[uint64]bool{}
	tables, _ := filepath.Glob("/proc/[0-9]*/maps") // the pattern is valid
	for _, name := range tables {
		table, _ := os.ReadFile(name) // the process may have exited
		for line := range strings.Lines(string(table)) {
			if !strings.Contains(line, "s ") || strings.HasSuffix(line, " (deleted)\n") {
				continue
			}
			fields := strings.Fields(line)
			if len(fields) <= inodeField {
				continue
			}
			if permissions := fields[permissionsField]; strings.Contains(permissions, "w") && strings.HasSuffix(permissions, "s") {
				number, _ := strconv.ParseUint(fields[inodeField], 10, 64)
				mapped[number] = true
			}
		}
	}
	return mapped
}
