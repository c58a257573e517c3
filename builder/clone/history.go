package clone

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/go-git/go-git/v5/plumbing"
	"github.com/go-git/go-git/v5/plumbing/filemode"
	"github.com/go-git/go-git/v5/plumbing/object"

	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/internal/git"
)

// maxHistory is the number of commits in which [Clone.ChangedAt] looks for a change.
const maxHistory = 1000

// history is the cloned commit and its first parents, newest first.
type history struct {
	fetched *git.Commit
	trees   []plumbing.Hash
	times   []time.Time // strictly decreasing
	changed map[string]time.Time
}

// ChangedAt returns the time of the last commit that changed a path, which can have the wildcards of [path.Match]. A
// path in a submodule changes with the submodule. The first call fetches the recent history, if the server can send it
// without the files. Otherwise the history is only the cloned commit.
//
// The result depends only on the cloned commit, and a later change always has a later time. An older change than the
// history covers is dated like its oldest commit.
func (c *Clone) ChangedAt(pattern string) (time.Time, error) {
	if err := c.ensureHistory(); err != nil {
		return time.Time{}, err
	}
	h := c.history
	if at, known := h.changed[pattern]; known {
		return at, nil
	}
	m := treeMatcher{history: h, results: map[treeMatch]string{}}
	if clean := path.Join("/", pattern)[1:]; clean != "" {
		m.segments = strings.Split(clean, "/")
	}
	var newest string
	for i, tree := range h.trees {
		matches, err := m.hashMatches(treeMatch{tree, 0})
		if err != nil {
			return time.Time{}, unreadableObjectError(err)
		}
		if i > 0 && matches != newest {
			break
		}
		newest, h.changed[pattern] = matches, h.times[i]
	}
	return h.changed[pattern], nil
}

func (c *Clone) ensureHistory() error {
	if c.history != nil {
		return nil
	}
	if err := c.loadHistory(); err != nil {
		return fmt.Errorf("read the history of commit %s: %w", c.Commit, err)
	}
	return nil
}

// fetchHistory returns a store with the commits to compare, and their number.
func (c *Clone) fetchHistory() (_ *git.Commit, depth int, _ error) {
	if !c.top.commit.HasCheapHistory {
		return c.top.commit, 1, nil
	}
	before := c.fetched
	fetched, err := c.fetchWithinLimit(c.recordTopServer, maxHistory, func(client *git.Client) (*git.Commit, error) {
		return client.FetchCommit(c.ctx, c.top.address, c.Commit, c.request.Credential)
	})
	c.fetched = before // the history must not leave later submodules and Git LFS objects without room
	if failure, ok := errors.AsType[*fault.Error](err); ok && failure.Reason == ReasonTooLarge {
		return c.top.commit, 1, nil
	}
	return fetched, maxHistory, err
}

func (c *Clone) loadHistory() error {
	fetched, depth, err := c.fetchHistory()
	if err != nil {
		return err
	}
	h := &history{fetched: fetched, changed: map[string]time.Time{}}
	for next := []plumbing.Hash{plumbing.NewHash(c.Commit)}; len(next) > 0 && len(h.trees) < depth; {
		commit, err := object.GetCommit(h.fetched.Objects, next[0])
		if errors.Is(err, plumbing.ErrObjectNotFound) && len(h.trees) > 0 { // the source is a shallow clone
			break
		}
		if err != nil {
			return errors.Join(unreadableObjectError(err), c.closeHistory(h))
		}
		h.trees, h.times, next = append(h.trees, commit.TreeHash), append(h.times, commit.Committer.When), commit.ParentHashes
	}
	// A rebase gives several commits one time, and a committer's clock can be wrong.
	for i, parent := range slices.Backward(h.times) {
		if i > 0 && !h.times[i-1].After(parent) {
			h.times[i-1] = parent.Add(time.Second)
		}
	}
	c.history = h
	return nil
}

func (c *Clone) closeHistory(h *history) error {
	if h == nil || h.fetched == c.top.commit {
		return nil
	}
	return h.fetched.Close()
}

// treeMatcher matches one pattern against git trees. It reads each tree once, because commits share most of theirs.
type treeMatcher struct {
	*history
	segments []string
	results  map[treeMatch]string
}

// treeMatch is a tree, and the number of segments that its path has matched.
type treeMatch struct {
	tree  plumbing.Hash
	depth int
}

// hashMatches returns a hash of everything in a tree that matches the remaining segments, or "" if nothing does.
func (m treeMatcher) hashMatches(at treeMatch) (string, error) {
	if at.depth == len(m.segments) {
		return at.tree.String(), nil
	}
	if result, known := m.results[at]; known {
		return result, nil
	}
	tree, err := object.GetTree(m.fetched.Objects, at.tree)
	if err != nil {
		return "", err
	}
	var listing []byte
	for _, entry := range tree.Entries {
		if matched, _ := path.Match(m.segments[at.depth], entry.Name); !matched && entry.Name != m.segments[at.depth] {
			continue
		}
		content := entry.Hash.String()
		switch {
		case entry.Mode == filemode.Dir:
			if content, err = m.hashMatches(treeMatch{entry.Hash, at.depth + 1}); err != nil {
				return "", err
			}
		case at.depth+1 < len(m.segments) && entry.Mode != filemode.Symlink && entry.Mode != filemode.Submodule:
			continue // no path leads through a file
		}
		if content != "" {
			listing = fmt.Appendf(listing, "%s %s %s\x00", entry.Mode, content, entry.Name)
		}
	}
	if m.results[at] = ""; listing != nil {
		m.results[at] = fmt.Sprintf("%x", sha256.Sum256(listing))
	}
	return m.results[at], nil
}
