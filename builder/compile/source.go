package compile

import (
	"bytes"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/builder/fault"
)

// maxRead is the size limit for a file that is read into memory. Large lock files have several megabytes.
const maxRead = 64 << 20

// sourceFiles holds a bundle's files by path.
type sourceFiles map[string]archive.Entry

func newSourceFiles(entries []archive.Entry) sourceFiles {
	s := make(sourceFiles, len(entries))
	for _, e := range entries {
		s[e.Name] = e
	}
	return s
}

func (s sourceFiles) hasFile(name string) bool {
	_, ok := s[name]
	return ok
}

// hasDir reports whether the source has any file under dir.
func (s sourceFiles) hasDir(dir string) bool {
	for name := range s {
		if strings.HasPrefix(name, dir+"/") {
			return true
		}
	}
	return false
}

// read returns a file's content, or nil if the file does not exist.
func (s sourceFiles) read(name string) ([]byte, error) {
	e, ok := s[name]
	if !ok {
		return nil, nil
	}
	if e.Open == nil || e.Size > maxRead {
		return nil, fault.Failed(ReasonSource, "", "%s is not a regular file, or is larger than %d bytes", name, maxRead)
	}
	r, err := e.Open()
	if err != nil {
		return nil, fmt.Errorf("read source file %s: %w", name, err)
	}
	defer r.Close()
	data, err := io.ReadAll(io.LimitReader(r, maxRead))
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", name, err)
	}
	return bytes.TrimPrefix(data, []byte("\ufeff")), nil
}

// prefixEntries returns the entries with dir prepended to their names. It omits an entry if the skip callback
// returns true.
func prefixEntries(entries []archive.Entry, dir string, skip func(name string) bool) []archive.Entry {
	out := make([]archive.Entry, 0, len(entries))
	for _, e := range entries {
		if skip == nil || !skip(e.Name) {
			e.Name = path.Join(dir, e.Name)
			out = append(out, e)
		}
	}
	return out
}

// subtree returns the files under dir, named relative to it.
func (s sourceFiles) subtree(dir string) sourceFiles {
	if dir = path.Clean(dir); dir == "." {
		return maps.Clone(s)
	}
	inner := sourceFiles{}
	for name, e := range s {
		if rest, ok := strings.CutPrefix(name, dir+"/"); ok {
			e.Name = rest
			inner[rest] = e
		}
	}
	return inner
}

// entries returns the files, sorted by name.
func (s sourceFiles) entries() []archive.Entry {
	entries := make([]archive.Entry, 0, len(s))
	for _, name := range slices.Sorted(maps.Keys(s)) {
		entries = append(entries, s[name])
	}
	return entries
}

// addFile adds or replaces a file.
func (s sourceFiles) addFile(name, text string) { s[name] = archive.Text(name, text) }

// hasFileOrDir reports whether name is a file or directory of the source.
func (s sourceFiles) hasFileOrDir(name string) bool {
	name = path.Clean(name)
	return name == "." || s.hasFile(name) || s.hasDir(name)
}

// matchingFiles returns the files whose path, or one of whose parent directories, matches a glob pattern.
func (s sourceFiles) matchingFiles(patterns ...string) sourceFiles {
	found := sourceFiles{}
	for _, pattern := range patterns {
		pattern = path.Clean(pattern)
		for name, e := range s {
			for _, at := range pathAndAncestors(name) {
				if ok, _ := path.Match(pattern, at); ok || at == pattern {
					found[name] = e
				}
			}
		}
	}
	return found
}

// nearestDirWith returns the closest directory, from dir upwards, that has one of the files.
func (s sourceFiles) nearestDirWith(dir string, files ...string) (string, bool) {
	for _, at := range pathAndAncestors(dir) {
		if slices.ContainsFunc(files, func(file string) bool { return s.hasFile(path.Join(at, file)) }) {
			return at, true
		}
	}
	return "", false
}

// pathAndAncestors returns name and its parent directories, ending with ".".
func pathAndAncestors(name string) []string {
	all := []string{path.Clean(name)}
	for at := all[0]; at != path.Dir(at); at = path.Dir(at) {
		all = append(all, path.Dir(at))
	}
	return all
}

// resolvePath resolves name relative to dir. An absolute name stays absolute, so it never matches a source
// file.
func resolvePath(dir, name string) string {
	if path.IsAbs(name) {
		return name
	}
	return path.Join(dir, name)
}

// MissingInputError reports a dependency that is not among the bundle's files, but may be
// elsewhere in the repository.
type MissingInputError struct {
	Path    string // the dependency's path, relative to the source root; empty if unknown
	message string
}

func (e *MissingInputError) Error() string { return e.message }

const remedyInputs = `add its directory to "inputs" in module.json, as a path from the repository's root`

func missingInputError(name, remedy, format string, args ...any) error {
	return &fault.Error{Reason: ReasonSource, Remedy: remedy, Err: &MissingInputError{Path: name, message: fmt.Sprintf(format, args...)}}
}
