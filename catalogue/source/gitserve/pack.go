package gitserve

import (
	"compress/zlib"
	"context"
	"crypto/sha1" //nolint:gosec // the pack format requires SHA-1
	"encoding/binary"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/go-git/go-git/v5/plumbing"
	"github.com/go-git/go-git/v5/plumbing/filemode"
	"github.com/go-git/go-git/v5/plumbing/object"
	"github.com/go-git/go-git/v5/plumbing/protocol/packp"
	"github.com/go-git/go-git/v5/storage/filesystem"
)

// packContents holds the git objects to send, in order, and the commits at which the client's shallow history
// will end.
type packContents struct {
	objects []plumbing.Hash
	shallow packp.ShallowUpdate
}

// history holds the git commits and tags reachable from a set of starting objects, such as branch tips.
type history struct {
	commits  []*object.Commit
	tags     []plumbing.Hash
	others   []plumbing.Hash // trees and blobs that a ref names directly
	boundary map[plumbing.Hash]bool
	seen     map[plumbing.Hash]bool
}

// walkHistory collects the commits reachable from tips, up to depth commits deep, or without limit if depth
// is 0. It stops at the commits in shallows, whose parents the client does not have.
func walkHistory(repository *filesystem.Storage, tips []plumbing.Hash, depth int, shallows map[plumbing.Hash]bool) (*history, error) {
	h := &history{boundary: map[plumbing.Hash]bool{}, seen: map[plumbing.Hash]bool{}}
	level := tips
	for generation := 1; len(level) > 0; generation++ {
		var next []plumbing.Hash
		for _, hash := range level {
			parents, err := h.addObject(repository, hash)
			if err != nil {
				return nil, err
			}
			switch {
			case depth > 0 && generation >= depth && len(parents) > 0:
				h.boundary[h.commits[len(h.commits)-1].Hash] = true
			case !shallows[hash]:
				next = append(next, parents...)
			}
		}
		level = next
	}
	return h, nil
}

// addObject adds a git object to h. If the object is a commit, or a tag that points to a commit, it returns
// that commit's parents.
func (h *history) addObject(repository *filesystem.Storage, hash plumbing.Hash) ([]plumbing.Hash, error) {
	if h.seen[hash] {
		return nil, nil
	}
	h.seen[hash] = true
	if commit, err := object.GetCommit(repository, hash); err == nil {
		h.commits = append(h.commits, commit)
		return commit.ParentHashes, nil
	}
	if tag, err := object.GetTag(repository, hash); err == nil {
		h.tags = append(h.tags, hash)
		return h.addObject(repository, tag.Target)
	}
	if err := repository.HasEncodedObject(hash); err != nil {
		return nil, fmt.Errorf("read git object %s: %w", hash, err)
	}
	h.others = append(h.others, hash)
	return nil, nil
}

// selectObjectsToSend returns the git objects that the client requested and does not have yet.
func selectObjectsToSend(repository *filesystem.Storage, n *uploadPackRequest) (*packContents, error) {
	shallows := map[plumbing.Hash]bool{}
	for _, hash := range n.Shallows {
		shallows[hash] = true
	}
	depth, _ := n.Depth.(packp.DepthCommits)
	stopAt := shallows
	if depth > 0 {
		stopAt = nil // with --depth, the client may be asking for commits older than those in its shallow clone
	}
	wanted, err := walkHistory(repository, n.Wants, int(depth), stopAt)
	if err != nil {
		return nil, err
	}
	common, err := walkHistory(repository, n.haves, 0, shallows)
	if err != nil {
		return nil, err
	}
	s := &packContents{}
	if depth > 0 {
		s.shallow = computeShallowUpdate(wanted, shallows)
	}
	// A client accepts more objects than its filter selects, so the other filters are ignored.
	w := &treeWalk{repository: repository, seen: map[plumbing.Hash]bool{}, omitsBlobs: n.Filter == packp.FilterBlobNone()}
	for _, commit := range common.commits {
		if slices.Contains(n.haves, commit.Hash) {
			if err := w.walkTree(commit.TreeHash); err != nil {
				return nil, err
			}
		}
	}
	w.found = nil
	for _, commit := range wanted.commits {
		if common.seen[commit.Hash] {
			continue
		}
		s.objects = append(s.objects, commit.Hash)
		if err := w.walkTree(commit.TreeHash); err != nil {
			return nil, err
		}
	}
	s.objects = append(s.objects, wanted.tags...)
	s.objects = append(s.objects, wanted.others...)
	s.objects = append(s.objects, w.found...)
	return s, nil
}

func computeShallowUpdate(requested *history, clientShallows map[plumbing.Hash]bool) packp.ShallowUpdate {
	var update packp.ShallowUpdate
	for hash := range requested.boundary {
		if !clientShallows[hash] {
			update.Shallows = append(update.Shallows, hash)
		}
	}
	for hash := range maps.Keys(clientShallows) {
		if requested.seen[hash] && !requested.boundary[hash] {
			update.Unshallows = append(update.Unshallows, hash)
		}
	}
	return update
}

// treeWalk lists each tree and blob once. It skips submodules, whose commits are in other repositories.
type treeWalk struct {
	repository *filesystem.Storage
	seen       map[plumbing.Hash]bool
	found      []plumbing.Hash
	omitsBlobs bool
}

func (w *treeWalk) walkTree(hash plumbing.Hash) error {
	if w.seen[hash] {
		return nil
	}
	w.seen[hash] = true
	w.found = append(w.found, hash)
	tree, err := object.GetTree(w.repository, hash)
	if err != nil {
		return fmt.Errorf("read git tree %s: %w", hash, err)
	}
	for _, entry := range tree.Entries {
		switch {
		case entry.Mode == filemode.Submodule:
		case entry.Mode == filemode.Dir:
			if err := w.walkTree(entry.Hash); err != nil {
				return err
			}
		case !w.seen[entry.Hash] && !w.omitsBlobs:
			w.seen[entry.Hash] = true
			w.found = append(w.found, entry.Hash)
		}
	}
	return nil
}

// writePack writes objects as a version 2 pack without deltas.
func writePack(ctx context.Context, w io.Writer, repository *filesystem.Storage, objects []plumbing.Hash) error {
	sum := sha1.New() //nolint:gosec // the pack format requires SHA-1
	out := io.MultiWriter(w, sum)
	header := binary.BigEndian.AppendUint32([]byte("PACK"), 2)
	header = binary.BigEndian.AppendUint32(header, uint32(len(objects)))
	if _, err := out.Write(header); err != nil {
		return err
	}
	deflate, err := zlib.NewWriterLevel(out, zlib.BestSpeed)
	if err != nil {
		return err
	}
	for _, hash := range objects {
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := writeObjectToPack(out, deflate, repository, hash); err != nil {
			return fmt.Errorf("write git object %s to pack: %w", hash, err)
		}
	}
	_, err = w.Write(sum.Sum(nil))
	return err
}

func writeObjectToPack(out io.Writer, deflate *zlib.Writer, repository *filesystem.Storage, hash plumbing.Hash) error {
	o, err := repository.EncodedObject(plumbing.AnyObject, hash)
	if err != nil {
		return err
	}
	if _, err := out.Write(encodePackEntryHeader(o.Type(), o.Size())); err != nil {
		return err
	}
	reader, err := o.Reader()
	if err != nil {
		return err
	}
	defer reader.Close()
	deflate.Reset(out)
	n, err := io.Copy(deflate, reader)
	if err != nil {
		return err
	}
	if n != o.Size() {
		return fmt.Errorf("git object size mismatch: read %d bytes, expected %d", n, o.Size())
	}
	return deflate.Close()
}

// encodePackEntryHeader encodes a pack entry header: three bits of type, the low four bits of the size, and then seven
// more bits of the size per byte.
func encodePackEntryHeader(kind plumbing.ObjectType, size int64) []byte {
	first := byte(kind)<<4 | byte(size&0x0f)
	size >>= 4
	var header []byte
	for size > 0 {
		header = append(header, first|0x80)
		first = byte(size & 0x7f)
		size >>= 7
	}
	return append(header, first)
}
