// Package affected finds the packages whose tests a change can affect.
//
// It reads the source instead of asking go list, which leaves out the programs in testdata, nested Go modules and files with
// build tags. A package's tests depend on what they import, on their testdata, and on each relative path in their string
// literals, such as "../../docs/guides/" + page. If a path names a program, they also depend on that program's imports.
// In doubt a package is selected.
package affected

import (
	"io/fs"
	"path"
	"slices"
	"strings"
)

// Distance is how directly a change affects a package's tests.
type Distance int

// The distances, nearest first.
const (
	Changed  Distance = iota // one of the package's own files has changed
	Direct                   // it imports or builds a changed package, or reads a changed file
	Indirect                 // it does so through other packages, or reads the whole checkout
)

// Selection lists the affected packages.
type Selection struct {
	// Packages has the directories, such as internal/bus, of the packages with tests.
	Packages map[string]Distance
	// Unknown lists the changed files whose effect is not known. They select every package.
	Unknown []string
}

// Select returns the packages that the changed files can affect. The files need not exist. module is the import path of the
// checkout's root.
func Select(checkout fs.FS, module string, changed []string) (Selection, error) {
	packages, err := readPackages(checkout, module)
	if err != nil {
		return Selection{}, err
	}
	c := change{packages: packages, files: changed, code: map[string]Distance{}, owners: map[string]bool{}}
	selection := Selection{Packages: map[string]Distance{}}
	for _, file := range changed {
		if !c.attribute(file) {
			selection.Unknown = append(selection.Unknown, file)
		}
	}
	c.spreadToImporters()
	for dir, p := range packages {
		if !p.hasTests {
			continue
		}
		if distance, ok := c.distanceToTests(dir); ok {
			selection.Packages[dir] = distance
		} else if len(selection.Unknown) > 0 {
			selection.Packages[dir] = Indirect
		}
	}
	return selection, nil
}

// change follows changed files through the packages.
type change struct {
	packages map[string]*sourcePackage
	files    []string
	owners   map[string]bool     // the packages that have a changed file
	code     map[string]Distance // the packages whose compiled code may have changed
}

// attribute records the packages that a file belongs to, and reports whether its effect is known.
func (c change) attribute(file string) (known bool) {
	for dir, p := range c.packages {
		if matchesAny(p.embedded, file) {
			c.code[dir] = Changed
		}
	}
	if isSource(file) {
		c.code[path.Dir(file)] = Changed // also if the package is gone, because others may still import it
	}
	owner := c.findOwner(file)
	if owner == "." && path.Ext(file) != ".go" {
		// Only the tests that name them use these. The others, such as go.mod and the scripts, can affect any test.
		return isDocumentation(file) || strings.HasPrefix(file, "examples/")
	}
	c.owners[owner] = true
	if !isTestFile(file) {
		c.code[owner] = Changed
	}
	return true
}

// findOwner returns the nearest package above a file, or above its testdata directory. The root has the rest.
func (c change) findOwner(file string) string {
	dir, _, _ := strings.Cut(path.Dir(file)+"/", "/testdata/")
	dir = path.Clean(dir)
	for dir != "." && c.packages[dir] == nil {
		dir = path.Dir(dir)
	}
	return dir
}

func (c change) spreadToImporters() {
	for spreading := true; spreading; {
		spreading = false
		for dir, p := range c.packages {
			distance, ok := c.distanceThrough(p.imports)
			if known, seen := c.code[dir]; ok && (!seen || distance < known) {
				c.code[dir] = distance
				spreading = true
			}
		}
	}
}

// distanceThrough returns the distance of something that uses the code of the given packages, if any of them is affected.
func (c change) distanceThrough(dirs []string) (distance Distance, ok bool) {
	for _, dir := range dirs {
		used, affected := c.code[dir]
		if affected && used == Changed {
			return Direct, true
		}
		ok = ok || affected
	}
	return Indirect, ok
}

func (c change) distanceToTests(dir string) (Distance, bool) {
	p := c.packages[dir]
	if c.owners[dir] {
		return Changed, true
	}
	if slices.ContainsFunc(c.files, func(file string) bool { return matchesAny(p.testPaths, file) }) {
		return Direct, true
	}
	if distance, ok := c.distanceThrough(slices.Concat([]string{dir}, p.imports, p.testImports, c.programsNamedBy(p))); ok {
		return distance, true
	}
	return Indirect, p.namesRoot && slices.ContainsFunc(c.files, readThroughRoot(dir))
}

// programsNamedBy returns the main packages that a package's tests may build.
func (c change) programsNamedBy(p *sourcePackage) []string {
	var programs []string
	for dir, other := range c.packages {
		if other.isProgram && matchesAny(p.testPaths, dir) {
			programs = append(programs, dir)
		}
	}
	return programs
}

// readThroughRoot returns the files that a package's tests use if they have a path to the checkout's root, such as "../..".
func readThroughRoot(dir string) func(file string) bool {
	switch dir {
	case "builder", "builder/archive", "builder/plan", "reconcile", "reconcile/host", "schema": // the path is input that must be refused
		return func(string) bool { return false }
	case "e2e", "genesis", "genesis/internal/preflight": // they install a mesh from the source
		return func(file string) bool { return !isTestFile(file) && !isDocumentation(file) }
	case "cmd/mesh": // checks the commands that messages and pages mention
		return func(file string) bool { return !isTestFile(file) }
	}
	return func(string) bool { return true }
}

func isSource(file string) bool {
	return path.Ext(file) == ".go" && !strings.HasSuffix(file, "_test.go")
}

func isTestFile(file string) bool {
	return strings.HasSuffix(file, "_test.go") || strings.Contains(file, "/testdata/")
}

func isDocumentation(file string) bool {
	return strings.HasPrefix(file, "docs/") || path.Ext(file) == ".md"
}

// matchesAny reports whether a pattern matches name or one of the directories above it.
func matchesAny(patterns []string, name string) bool {
	for ; name != "."; name = path.Dir(name) {
		for _, pattern := range patterns {
			if matched, _ := path.Match(pattern, name); matched { // most literals are no patterns, and may be malformed ones
				return true
			}
		}
	}
	return false
}
