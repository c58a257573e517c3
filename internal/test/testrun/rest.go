package main

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
)

const (
	// quickTier is make test.
	quickTier = "quick"
	// restTier is make test-all without the tests that have passed according to options.log, to which it appends.
	restTier = "rest"
)

// findRestTier returns the part of [restTier]. It omits the packages that have nothing left, which saves linking them again.
func findRestTier(o options) ([]stage, error) {
	log, err := os.ReadFile(o.log)
	if err != nil {
		return nil, fmt.Errorf("read the log of make test, which must run first: %w", err)
	}
	root, err := filepath.Abs(cmp.Or(o.dir, "."))
	if err != nil {
		return nil, err
	}
	root, err = filepath.EvalSymlinks(root)
	if err != nil {
		return nil, err
	}
	tests, err := findTestFunctions(root)
	if err != nil {
		return nil, err
	}
	passed := findPassedTests(log)
	tests = slices.DeleteFunc(tests, func(test testFunction) bool { return passed[testID{test.dir, test.name}] })
	rest := mixedTests(isAnyPackage).withoutUnmatchedPackages(tests)
	rest.skipIn = map[string]string{}
	for id := range passed {
		if slices.ContainsFunc(id.ancestors(), func(ancestor testID) bool { return passed[ancestor] }) {
			continue
		}
		dir := filepath.Join(root, id.dir)
		rest.skipIn[dir] = cmp.Or(rest.skipIn[dir], rest.skip) + "|" + id.pattern()
	}
	return []stage{{name: "remaining", tests: rest}}, nil
}

// findPassedTests returns the tests and subtests in a log of go test -json that have passed with all of their subtests.
func findPassedTests(log []byte) map[testID]bool {
	passed := map[testID]bool{}
	for line := range bytes.Lines(log) {
		var e testEvent
		if json.Unmarshal(line, &e) != nil {
			continue // the go command's own output
		}
		if e.Test != "" && slices.Contains([]string{"pass", "fail", "skip"}, e.Action) {
			passed[testID{relativePackagePath(e.Package), e.Test}] = e.Action == "pass"
		}
	}
	for id, ok := range maps.Clone(passed) {
		if ok {
			continue
		}
		delete(passed, id)
		for _, ancestor := range id.ancestors() {
			delete(passed, ancestor)
		}
	}
	return passed
}

// ancestors returns the tests that a subtest is nested in.
func (id testID) ancestors() (found []testID) {
	for i, character := range id.test {
		if character == '/' {
			found = append(found, testID{id.dir, id.test[:i]})
		}
	}
	return found
}

// pattern returns the value for go test -skip that matches only this test and its subtests.
func (id testID) pattern() string {
	return "^" + strings.ReplaceAll(regexp.QuoteMeta(id.test), "/", "$/^") + "$"
}

// readSkipFlag returns the flag for the package in the working directory, if any, from a file with [selection.skipIn]. The wrapper
// of each test binary reads that file, because go test has one -skip for all packages.
func readSkipFlag(name string) ([]string, error) {
	text, err := os.ReadFile(name)
	if err != nil {
		return nil, err
	}
	var skipIn map[string]string
	if err := json.Unmarshal(text, &skipIn); err != nil {
		return nil, err
	}
	dir, err := syscall.Getwd() // os.Getwd may return a path with symbolic links
	if err != nil {
		return nil, err
	}
	if skipIn[dir] == "" {
		return nil, nil
	}
	return []string{"-test.skip=" + skipIn[dir]}, nil
}
