package appdata

import (
	"io/fs"
	"path/filepath"
	"syscall"
)

// sharedFile is one link to a file that several points may have. Its space is free only once all links are deleted.
type sharedFile struct {
	inode uint64
	links int64
	bytes int64
}

// measurePoint returns the size of the files that only this point has, and its other files.
func measurePoint(dir string) (own int64, shared []sharedFile) {
	_ = filepath.Walk(dir, func(_ string, info fs.FileInfo, _ error) error { // the point may be deleted meanwhile
		if info == nil || !info.Mode().IsRegular() {
			return nil
		}
		if stat := info.Sys().(*syscall.Stat_t); stat.Nlink > 1 {
			shared = append(shared, sharedFile{inode: stat.Ino, links: int64(stat.Nlink), bytes: info.Size()})
		} else {
			own += info.Size()
		}
		return nil
	})
	return own, shared
}

// pointSet adds up the sizes of points that may share files.
type pointSet struct {
	links     map[uint64]int64 // by inode
	exclusive int64            // the bytes that deleting all of the points would free
}

func newPointSet(points []localPoint) *pointSet {
	s := &pointSet{links: map[uint64]int64{}}
	for _, p := range points {
		s.add(p)
	}
	return s
}

func (s *pointSet) add(p localPoint) {
	s.exclusive += p.bytes
	for _, file := range p.shared {
		s.links[file.inode]++
		if s.links[file.inode] == file.links {
			s.exclusive += file.bytes
		}
	}
}

// extraBytes returns the space that a point takes in addition to the set.
func (s *pointSet) extraBytes(p localPoint) int64 {
	total := p.bytes
	for _, file := range p.shared {
		if s.links[file.inode] == 0 {
			total += file.bytes
		}
	}
	return total
}
