package plan

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/moby/patternmatcher"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/internal/subpath"
)

const remedyInputs = `list the path under "inputs" in module.json, relative to the repository's root, or move it into the module`

const remedyUnusedLink = "if the build does not need the link, remove it or, for a Dockerfile, list it in .dockerignore"

// maxLinkDepth limits how many symbolic links are followed in a row.
const maxLinkDepth = 8

// joinRepoPath is like path.Join, but returns "" instead of "." for the repository's root.
func joinRepoPath(elements ...string) string {
	if name := path.Join(elements...); name != "." {
		return name
	}
	return ""
}

// sourceRoots returns the module's directory and the paths in its "inputs" field, omitting any that is inside
// another.
func (m Module) sourceRoots() (sourceRoots []string) {
	all := []string{m.Path}
	for _, name := range m.Inputs {
		all = append(all, joinRepoPath(name))
	}
	slices.Sort(all)
	for _, name := range all {
		if !slices.ContainsFunc(sourceRoots, func(root string) bool { return subpath.WithinRelative(name, root) }) {
			sourceRoots = append(sourceRoots, name)
		}
	}
	return sourceRoots
}

// isVisibleToBuild reports whether a path is in the module's directory or its "inputs". A build may read
// nothing else, because changes to other paths would not trigger a rebuild.
func (m Module) isVisibleToBuild(name string) bool {
	return slices.ContainsFunc(m.sourceRoots(), func(root string) bool { return subpath.WithinRelative(name, root) })
}

// isOrContainsBuildInput reports whether name is a path that the build may read. If module.json lists
// "inputs", it also returns true for a directory that contains such a path.
func (m Module) isOrContainsBuildInput(name string) bool {
	return m.isVisibleToBuild(name) || (len(m.Inputs) > 0 && slices.ContainsFunc(m.sourceRoots(), func(root string) bool { return subpath.WithinRelative(root, name) }))
}

// resolveToRepoPath converts a module-relative path from module.json to a repository-relative path.
func (m Module) resolveToRepoPath(errorPrefix, field, name string) (string, error) {
	full := joinRepoPath(m.Path, name)
	if path.IsAbs(name) || !m.isOrContainsBuildInput(full) {
		return "", fault.Failed(ReasonPathOutside, remedyInputs, "%s: %s %q leads out of the module's path", errorPrefix, field, name)
	}
	if full != "" && !m.Files.Exists(full) {
		if err := m.absentSubmoduleError(full); err != nil {
			return "", fmt.Errorf("%s: %s %q: %w", errorPrefix, field, name, err)
		}
		return "", fault.Failed(ReasonInvalidModule, "commit it, or correct the "+field, "%s: %s %q does not exist", errorPrefix, field, name)
	}
	return full, nil
}

// CheckInputs verifies that every path in the module's "inputs" field exists.
func (m Module) CheckInputs() error {
	for _, name := range m.Inputs {
		if joinRepoPath(name) != "" && !m.Files.Exists(joinRepoPath(name)) {
			if err := m.absentSubmoduleError(joinRepoPath(name)); err != nil {
				return fmt.Errorf("input %q: %w", name, err)
			}
			return fault.Failed(ReasonInvalidModule, "commit it, or correct the path: inputs are relative to the repository's root",
				"input %q does not exist", name)
		}
	}
	return nil
}

// Checkout lists the files in the module's directory and its "inputs", with paths relative to the
// repository's root.
func (m Module) Checkout() ([]archive.Entry, error) { return m.Entries("") }

// Entries lists the files under dir that the build may read, with names relative to dir. A build may read the
// module's directory and the paths in the module's "inputs".
//
// A symbolic link to a readable path outside dir is replaced by its target.
func (m Module) Entries(dir string) ([]archive.Entry, error) {
	entries, _, err := m.listUnignoredEntries(dir, nil)
	return entries, err
}

// listUnignoredEntries also returns the repository paths that the symbolic links among the files point to.
func (m Module) listUnignoredEntries(dir string, ignore *patternmatcher.PatternMatcher) (entries []archive.Entry, linked []string, err error) {
	if _, isFile, _ := m.lookUpFile(dir); isFile {
		entries, err = m.Files.Entries(dir) // dir is a file, so this call returns the appropriate error
		return entries, nil, err
	}
	l := &fileLister{Module: m, ignore: ignore}
	err = l.addPathAs(dir, "", 0)
	return l.found, l.linked, err
}

// lookUpFile returns the file or link at a path; isFile is false for a directory.
func (m Module) lookUpFile(name string) (entry archive.Entry, isFile bool, err error) {
	if files, ok := m.Files.(interface {
		Entry(name string) (archive.Entry, error)
	}); ok {
		entry, err = files.Entry(name)
		return entry, err == nil && entry.Kind != archive.Directory, err
	}
	data, readErr := m.Files.Read(name)
	return archive.Text(name, string(data)), readErr == nil, nil
}

// followLink resolves a symbolic link at name to a path in the module or its inputs.
func (m Module) followLink(name string) (string, error) {
	for range maxLinkDepth {
		entry, _, err := m.lookUpFile(name)
		if err != nil || entry.Kind != archive.Link {
			return name, err
		}
		target := joinRepoPath(path.Dir(name), entry.Target)
		if path.IsAbs(entry.Target) || !m.isOrContainsBuildInput(target) {
			remedy := remedyUnusedLink + "; otherwise " + remedyInputs
			if path.IsAbs(entry.Target) { // no input can be outside the repository
				remedy = remedyUnusedLink + "; otherwise commit the files in its place"
			}
			return "", fault.Failed(ReasonArchive, remedy, "%q: is a link to %q, which leads outside the module", name, entry.Target)
		}
		if target != "" && !m.Files.Exists(target) {
			if err := m.absentSubmoduleError(target); err != nil {
				return "", fmt.Errorf("%q: is a link to %q: %w", name, entry.Target, err)
			}
			return "", fault.Failed(ReasonArchive, "commit its target, or remove the link", "%q: is a link to %q, which does not exist", name, entry.Target)
		}
		name = target
	}
	return "", linkLoopError(name)
}

func linkLoopError(name string) error {
	return fault.Failed(ReasonArchive, "remove the link", "%q: too many levels of symbolic links", name)
}

func (m Module) readFileFollowingSymlinks(name string) ([]byte, error) {
	name, err := m.followLink(name)
	if err != nil {
		return nil, err
	}
	return m.Files.Read(name)
}

// listFiles returns the files at or under the path name, omitting any that the module's build is not allowed
// to read. The returned names are relative to the repository's root.
func (m Module) listFiles(name string, isUnused func(submodule string) bool) (all []archive.Entry, err error) {
	roots := []string{name}
	if !m.isVisibleToBuild(name) {
		roots = slices.DeleteFunc(m.sourceRoots(), func(root string) bool { return !subpath.WithinRelative(root, name) })
	}
	for _, root := range roots {
		entry, isFile, err := m.lookUpFile(root)
		if err != nil {
			return nil, err
		}
		if isFile {
			all = append(all, entry)
			continue
		}
		entries, err := m.listDirectory(root, isUnused)
		if err != nil {
			return nil, err
		}
		for _, entry := range entries {
			entry.Name = joinUncleaned(root, entry.Name)
			all = append(all, entry)
		}
	}
	return all, nil
}

// listDirectory lists a directory's files. If they come from a clone, it does not fetch the unused submodules.
func (m Module) listDirectory(dir string, isUnused func(submodule string) bool) ([]archive.Entry, error) {
	if files, ok := m.Files.(interface {
		EntriesWithoutSubmodules(dir string, isUnused func(string) bool) ([]archive.Entry, error)
	}); ok {
		return files.EntriesWithoutSubmodules(dir, isUnused)
	}
	return m.Files.Entries(dir)
}

// joinUncleaned joins two paths without path.Clean, so that archive validation still sees and rejects a
// malicious name such as "..".
func joinUncleaned(dir, name string) string {
	if dir == "" || name == "" {
		return dir + name
	}
	return dir + "/" + name
}

type fileLister struct {
	Module
	ignore *patternmatcher.PatternMatcher
	budget archive.Budget
	found  []archive.Entry
	linked []string
}

// addPathAs adds the file or directory at repoPath to the listing, as entryName.
func (l *fileLister) addPathAs(repoPath, entryName string, depth int) error {
	if depth > maxLinkDepth {
		return linkLoopError(entryName)
	}
	entries, err := l.listFiles(repoPath, func(submodule string) bool {
		return l.ignoresAllOf(joinUncleaned(entryName, strings.TrimPrefix(strings.TrimPrefix(submodule, repoPath), "/")))
	})
	if err != nil {
		return err
	}
	for _, entry := range entries {
		full, relative := entry.Name, entry.Name
		if repoPath != "" {
			relative = strings.TrimPrefix(full[len(repoPath):], "/")
		}
		entry.Name = joinUncleaned(entryName, relative)
		if why := l.budget.Take(entry.Name, entry.Target); why != "" {
			return &archive.Refused{Name: entry.Name, Why: why}
		}
		switch ignored, err := l.isIgnored(entry.Name); {
		case err != nil:
			return err
		case ignored:
			l.addUnignoredParentDir(entry.Name)
		case entry.Kind == archive.Link && !path.IsAbs(entry.Target) && l.linkEscapes(full, relative, entry.Target):
			if err := l.addSymlinkTargetToList(full, entry.Name, depth); err != nil {
				return err
			}
		case entry.Kind == archive.Link && !path.IsAbs(entry.Target):
			l.found, l.linked = append(l.found, entry), append(l.linked, joinRepoPath(path.Dir(full), entry.Target))
		default:
			l.found = append(l.found, entry)
		}
	}
	return nil
}

// linkEscapes reports whether a symbolic link points outside the directory being listed, or to a path that
// the build may not read.
func (l *fileLister) linkEscapes(full, relative, target string) bool {
	resolved := joinRepoPath(path.Dir(full), target)
	return subpath.WithinRelative(joinRepoPath(path.Dir(relative), target), "..") || !l.isOrContainsBuildInput(resolved)
}

func (l *fileLister) addSymlinkTargetToList(link, name string, depth int) error {
	target, err := l.followLink(link)
	if err != nil {
		return err
	}
	l.linked = append(l.linked, target)
	return l.addPathAs(target, name, depth+1)
}

func (l *fileLister) isIgnored(name string) (bool, error) {
	if l.ignore == nil {
		return false, nil
	}
	ignored, err := l.ignore.MatchesOrParentMatches(name)
	if err != nil {
		return false, fault.Failed(ReasonDockerfile, "correct the pattern", "apply .dockerignore to %s: %w", name, err)
	}
	return ignored, nil
}

// ignoresAllOf reports whether .dockerignore excludes a directory, and has no exception that could match a path in it.
func (l *fileLister) ignoresAllOf(dir string) bool {
	if ignored, _ := l.isIgnored(dir); !ignored { // the listing reports an invalid pattern
		return false
	}
	return !slices.ContainsFunc(l.ignore.Patterns(), func(p *patternmatcher.Pattern) bool { return p.Exclusion() && mayMatchInside(p.String(), dir) })
}

func mayMatchInside(pattern, dir string) bool {
	parts := strings.Split(pattern, "/")
	for i, name := range strings.Split(dir, "/") {
		if i == len(parts) || strings.Contains(parts[i], "**") {
			return true
		}
		if matches, _ := path.Match(parts[i], name); !matches { // readDockerignore has refused an invalid pattern
			return false
		}
	}
	return true
}

// addUnignoredParentDir is called for a file that .dockerignore excludes. It adds the nearest parent
// directory that is not excluded. For example, the pattern log/* must leave an empty log directory.
func (l *fileLister) addUnignoredParentDir(name string) {
	for dir := path.Dir(name); dir != "." && dir != "/"; dir = path.Dir(dir) {
		if ignored, _ := l.isIgnored(dir); !ignored {
			l.found = append(l.found, archive.Entry{Name: dir, Kind: archive.Directory})
			return
		}
	}
}
