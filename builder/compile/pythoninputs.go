package compile

import (
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
)

var (
	requirementsFile = regexp.MustCompile(`(requirements|constraints).*\.(txt|in|pip|lock)$`)
	// localPackage matches an argument or a requirement that makes pip read a package from the source.
	localPackage = regexp.MustCompile(`^(-e|--editable|-f|--find-links)[=\s]*[^:]*$|^\.|^\w[\w.-]*/|\bfile:`)
)

// installInputs returns the paths that pip reads, and whether it needs no others.
func (p *pythonProject) installInputs() (paths []string, enough bool) {
	committed := path.Join(p.Dir, wheels)
	isLocal := func(line string) bool {
		return localPackage.MatchString(line) && !strings.HasSuffix(line, "/"+committed)
	}
	if slices.ContainsFunc(slices.Concat(p.options, p.unhashed, p.listed), isLocal) {
		return nil, false
	}
	paths = []string{generatedDirectory}
	if p.tree.hasDir(committed) {
		paths = append(paths, committed)
	}
	for _, name := range slices.Sorted(maps.Keys(p.tree)) {
		isIncluded := func(line string) bool {
			return strings.HasPrefix(line, "-") && strings.HasSuffix(line, path.Base(name))
		}
		if requirementsFile.MatchString(name) || slices.ContainsFunc(p.listed, isIncluded) {
			paths = append(paths, name)
		}
	}
	return paths, true
}
