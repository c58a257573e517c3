package main

import (
	"cmp"
	"fmt"
	"regexp"
	"runtime"
	"slices"
)

// selection chooses tests by package, build tag and name.
type selection struct {
	packages  func(dir string) bool
	tag       string
	run, skip string            // patterns for go test
	skipIn    map[string]string // replaces skip for the package in an absolute directory
	flags     []string
	env       []string // added to the environment of the tests

	internalOnly []string // directories whose external tests are not compiled
}

// invocation is one go test command.
type invocation struct {
	name     string
	flags    []string
	env      []string
	packages []string
	skipIn   map[string]string

	internalOnly []string
}

// invocation returns the command that runs the selected tests of the given packages.
func (s selection) invocation(name string, packages []string) invocation {
	// Test GOMAXPROCS+1 packages in parallel, because tests with servers spend about half their time waiting.
	// Higher parallelism can trigger Mesh's own timeouts, such as those of health checks.
	// Without -run, package testenv would leave out the long tests.
	flags := []string{fmt.Sprintf("-p=%d", runtime.GOMAXPROCS(0)+1), "-run=" + cmp.Or(s.run, "."), "-skip=" + s.skip}
	if s.tag != "" {
		flags = append(flags, "-tags="+s.tag)
	}
	command := invocation{name: name, flags: append(flags, s.flags...), env: s.env, skipIn: s.skipIn}
	for _, importPath := range slices.SortedStableFunc(slices.Values(packages), comparePackagesSlowestFirst) {
		dir := relativePackagePath(importPath)
		if !s.packages(dir) {
			continue
		}
		command.packages = append(command.packages, importPath)
		if slices.Contains(s.internalOnly, dir) {
			command.internalOnly = append(command.internalOnly, dir)
		}
	}
	return command
}

// includes reports whether the selection runs a test function, or at least some of its subtests.
func (s selection) includes(test testFunction) bool {
	if s.packages == nil || !s.packages(test.dir) || !test.compilesWith(s.tag) {
		return false
	}
	// The alternatives for subtests contain a slash, so they match no function's name.
	matches := func(pattern string) bool { return regexp.MustCompile(pattern).MatchString(test.name) }
	return matches(s.run) && (s.skip == "" || !matches(s.skip))
}

// withoutUnmatchedPackages drops the packages in which no test is selected, which saves compiling and linking their binaries.
func (s selection) withoutUnmatchedPackages(tests []testFunction) selection {
	var dirs []string
	for _, test := range tests {
		if !slices.Contains(dirs, test.dir) && s.includes(test) {
			dirs = append(dirs, test.dir)
		}
	}
	s.packages = in(dirs...)
	return s
}
