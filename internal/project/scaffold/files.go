package scaffold

import (
	"io"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/project/format"
	"github.com/mesh-control/mesh/internal/textfile"
)

// fileTree holds the files below a directory.
type fileTree struct {
	files map[string]File
	names []string // sorted
}

func newFileTree(files map[string]File) fileTree {
	return fileTree{files: files, names: slices.Sorted(maps.Keys(files))}
}

func (t fileTree) hasFile(name string) bool { return t.files[name].Name != "" }

func (t fileTree) fileNames() []string { return slices.Clone(t.names) }

// glob returns the matching files, in the order of the patterns.
func (t fileTree) glob(patterns ...string) (found []string) {
	for _, pattern := range patterns {
		for _, name := range t.names {
			if ok, _ := path.Match(pattern, name); ok {
				found = append(found, name)
			}
		}
	}
	return found
}

// Limits, in bytes, on how much of a project's source code is scanned to guess the ports and files that it
// uses.
const (
	maxFile    = 1 << 20
	maxSources = 4 << 20
)

// readFileStart returns the decoded start of a file, or "" if it cannot be read.
func (t fileTree) readFileStart(name string) string {
	if t.files[name].Open == nil {
		return ""
	}
	r, err := t.files[name].Open()
	if err != nil {
		return ""
	}
	defer r.Close()
	data, _ := io.ReadAll(io.LimitReader(r, maxFile))
	return textfile.Decode(data)
}

// hasLink reports whether a pattern matches a symbolic link, which is useless without its target.
func (t fileTree) hasLink(patterns ...string) bool {
	return slices.ContainsFunc(t.glob(patterns...), func(name string) bool { return t.files[name].Target != "" })
}

// readCode returns the text of the matching files, without comment lines.
func (t fileTree) readCode(patterns ...string) string {
	var text strings.Builder
	for _, name := range t.glob(patterns...) {
		if text.Len() < maxSources {
			text.WriteString(commentLine.ReplaceAllString(t.readFileStart(name), "") + "\n")
		}
	}
	return text.String()
}

func (t fileTree) readNodePackage() (pkg nodePackage) {
	_ = format.ParseJSON(t.readFileStart("package.json"), &pkg) // format.Review reports an invalid file
	return pkg
}
