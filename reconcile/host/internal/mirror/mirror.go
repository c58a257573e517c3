package mirror

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
)

// SettleTime is the age from which a change time is trusted. Some file systems store only seconds.
const SettleTime = 2 * time.Second

// Mirror is a copy of a file or directory.
type Mirror struct {
	source    Tree
	dir       string
	hardLinks bool
	reflinks  bool
	files     map[inode]*file
	names     []name // from the last pass, each directory before its contents
	blocks    blockCopier
}

// file is what a pass has read from an inode, apart from its content.
type file struct {
	inode
	mode, uid, gid    uint32
	rdev              uint64
	modified, changed unix.Timespec
	target            string // of a symbolic link
	attributes        map[string][]byte
	settled           bool // any later write alters the change time
}

type name struct {
	path string
	*file
}

// New prepares a copy of source in dir, which it empties. It returns [ErrNoSpace] if the copy would not fit. The caller must
// remove dir, even after an error.
func New(ctx context.Context, source Tree, dir string) (*Mirror, error) {
	m, err := prepare(source, dir)
	if err != nil {
		return nil, err
	}
	if m.reflinks = SameFileSystem(source.Root, dir) && supportsReflinks(dir); m.reflinks {
		return m, CheckSpace(dir, 0)
	}
	survey, err := TakeSurvey(ctx, source)
	if err != nil {
		return nil, err
	}
	return m, CheckSpace(dir, survey.Bytes)
}

// NewLinked is like [New], but the copy has hard links to the files of source, and so needs no space. It allows only one pass.
func NewLinked(source Tree, dir string) (*Mirror, error) {
	m, err := prepare(source, dir)
	if err != nil {
		return nil, err
	}
	m.hardLinks = true
	return m, nil
}

func prepare(source Tree, dir string) (*Mirror, error) {
	if err := os.RemoveAll(dir); err != nil {
		return nil, err
	}
	if err := os.MkdirAll(filepath.Join(dir, "inodes"), 0o700); err != nil {
		return nil, err
	}
	return &Mirror{source: source, dir: dir, files: map[inode]*file{}, blocks: blockCopier{dir: dir}}, nil
}

func (m *Mirror) contentPath(i inode) string {
	return fmt.Sprintf("%s/inodes/%d-%d", m.dir, i.device, i.number)
}

// Update runs a pass while the files are in use.
func (m *Mirror) Update(ctx context.Context) error {
	started := time.Now()
	_, err := m.pass(ctx, started, mappedInodes())
	return err
}

// Finish runs the last pass. It reports whether the times show no write since the pause, so that the copy is of that instant.
// It need not list the mappings: the first write through a new one alters the change time.
func (m *Mirror) Finish(ctx context.Context, paused time.Time) (unchanged bool, err error) {
	return m.pass(ctx, paused, nil)
}

func (m *Mirror) pass(ctx context.Context, since time.Time, mapped map[uint64]bool) (unchanged bool, err error) {
	settledBefore := since.Add(-SettleTime)
	m.names, unchanged = m.names[:0], true
	vanished, err := walk(ctx, m.source, func(e *entry) (err error) {
		f := m.files[e.inode()]
		if current := f != nil && f.settled && f.changed == e.stat.Ctim && !mapped[e.stat.Ino]; !current {
			settled := e.changed().Before(settledBefore) && !mapped[e.stat.Ino]
			if f, err = m.read(ctx, e); err != nil {
				return err
			}
			f.settled, m.files[f.inode] = settled, f
		}
		if e.changed().After(since) && !e.changed().After(time.Now()) { // a later time is from before the clock was set back
			unchanged = false
		}
		m.names = append(m.names, name{e.path, f})
		return nil
	})
	return unchanged && !vanished, err
}

// read copies an entry. It then updates e.stat, which shows the caller a write during the copy.
func (m *Mirror) read(ctx context.Context, e *entry) (*file, error) {
	f := &file{inode: e.inode(), mode: e.stat.Mode, uid: e.stat.Uid, gid: e.stat.Gid, rdev: e.stat.Rdev, modified: e.stat.Mtim, changed: e.stat.Ctim}
	if e.is(unix.S_IFLNK) {
		var target [unix.PathMax]byte
		n, err := unix.Readlinkat(e.dir, filepath.Base(e.path), target[:])
		if errors.Is(err, unix.EINVAL) { // it is no longer a link
			err = fs.ErrNotExist
		}
		f.target = string(target[:max(n, 0)])
		return f, err
	}
	if !e.is(unix.S_IFREG) && !e.is(unix.S_IFDIR) {
		return f, nil
	}
	source, err := e.open()
	if err != nil {
		return nil, err
	}
	defer source.Close()
	if f.attributes, err = readAttributes(int(source.Fd())); err != nil {
		return nil, fmt.Errorf("read extended attributes: %w", err)
	}
	if e.is(unix.S_IFREG) {
		if err := m.copyContent(ctx, source, m.contentPath(f.inode), e.stat.Size); err != nil {
			return nil, err
		}
	}
	return f, unix.Fstat(int(source.Fd()), &e.stat)
}
