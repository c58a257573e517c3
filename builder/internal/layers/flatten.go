// Package layers reads the files of a Node or Python bundle from BuildKit's layers, and caches those between builds.
//
// Most of a bundle is installed packages. Exporting, packing and uploading them after each edit would take longer than the rest of
// the build, so the builder reads only their headers. BuildKit still decides which steps run again.
package layers

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/mesh-control/mesh/builder/archive"
)

// The names by which a layer deletes a path, or the content of a directory, from the layers under it.
const (
	whiteoutPrefix = ".wh."
	opaqueWhiteout = ".wh..wh..opq"
)

// Flatten returns the files and links that a stack of layers has in dir, named relative to it. The layers are uncompressed tar
// files, from the bottom up, each named after its digest. The entries read from those files.
func Flatten(files []string, dir string) ([]archive.Entry, error) {
	root := &node{}
	var count int
	for _, file := range files {
		members, err := readMembers(file)
		if err != nil {
			return nil, fmt.Errorf("read layer %s: %w", filepath.Base(file), err)
		}
		root.apply(members)
		count += len(members)
	}
	return root.find(dir).appendEntries(make([]archive.Entry, 0, count), "")
}

// member is an entry of a layer.
type member struct {
	*tar.Header
	file   string
	offset int64 // of its content
}

func readMembers(file string) (members []*member, err error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	section := io.NewSectionReader(f, 0, info.Size()) // seeks without a system call
	reader := tar.NewReader(section)
	var budget archive.Budget
	for {
		header, err := reader.Next()
		if errors.Is(err, io.EOF) {
			return members, nil
		}
		if err != nil {
			return nil, err
		}
		if problem := budget.Take(header.Name, header.Linkname); problem != "" {
			return nil, &archive.Refused{Name: header.Name, Why: problem}
		}
		offset, err := section.Seek(0, io.SeekCurrent)
		if err != nil {
			return nil, err
		}
		members = append(members, &member{Header: header, file: file, offset: offset})
	}
}

func (m *member) entry(name string) (archive.Entry, error) {
	if m.Typeflag == tar.TypeSymlink {
		return archive.Entry{Name: name, Kind: archive.Link, Target: m.Linkname}, nil
	}
	if m.Typeflag != tar.TypeReg {
		return archive.Entry{}, &archive.Refused{Name: name, Why: "is not a regular file or symbolic link"}
	}
	e := archive.Entry{Name: name, Size: m.Size, Open: m.open, ContentID: filepath.Base(m.file) + "+" + strconv.FormatInt(m.offset, 10)}
	if m.Mode&0o111 != 0 {
		e.Kind = archive.Executable
	}
	return e, nil
}

func (m *member) open() (io.ReadCloser, error) {
	f, err := os.Open(m.file)
	if err != nil {
		return nil, err
	}
	return struct {
		io.Reader
		io.Closer
	}{io.NewSectionReader(f, m.offset, m.Size), f}, nil
}

// node is a path of the merged file system.
type node struct {
	member   *member // nil for a directory
	children map[string]*node
}

// find returns the node at a path, which it creates as a directory if necessary.
func (n *node) find(name string) *node {
	for part := range strings.SplitSeq(path.Clean("/"+name), "/") {
		if part == "" {
			continue
		}
		if n.children == nil {
			n.children = map[string]*node{}
		}
		if n.children[part] == nil {
			n.children[part] = &node{}
		}
		n = n.children[part]
	}
	return n
}

// apply adds a layer. Its deletions come first, because they do not affect its own files.
func (n *node) apply(members []*member) {
	var added []*member
	for _, m := range members {
		dir, base := path.Split(m.Name)
		switch deleted, isWhiteout := strings.CutPrefix(base, whiteoutPrefix); {
		case base == opaqueWhiteout:
			n.find(dir).children = nil
		case isWhiteout:
			delete(n.find(dir).children, deleted)
		default:
			added = append(added, m)
		}
	}
	for _, m := range added {
		switch target := n.find(m.Name); {
		case m.Typeflag == tar.TypeDir:
			target.member = nil
		case m.Typeflag == tar.TypeLink && n.find(m.Linkname).member != nil:
			*target = node{member: n.find(m.Linkname).member}
		default:
			*target = node{member: m}
		}
	}
}

func (n *node) appendEntries(entries []archive.Entry, prefix string) (_ []archive.Entry, err error) {
	for _, name := range slices.Sorted(maps.Keys(n.children)) {
		child := n.children[name]
		if child.member == nil {
			if entries, err = child.appendEntries(entries, prefix+name+"/"); err != nil {
				return nil, err
			}
			continue
		}
		e, err := child.member.entry(prefix + name)
		if err != nil {
			return nil, err
		}
		entries = append(entries, e)
	}
	return entries, nil
}
