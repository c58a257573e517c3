package main

import (
	"encoding/json"
	"go/build"
	"os"
	"path/filepath"
	"slices"
)

// testedThroughController lists the packages whose external tests all start a controller. They have internal tests too, so go test
// would compile the controller again for each of them, only to skip those tests in the quick tier.
var testedThroughController = []string{
	"./reconcile/internal/artifacts/builds", "./reconcile/internal/artifacts/registries", "./reconcile/internal/artifacts/retention",
	"./reconcile/internal/data/backup", "./reconcile/internal/events/events", "./reconcile/internal/machines/dispatch",
	"./reconcile/internal/model/capacity", "./reconcile/internal/model/inventory", "./reconcile/internal/model/secrets",
	"./reconcile/internal/network/routing", "./reconcile/internal/observe/dashboard", "./reconcile/internal/observe/status",
	"./reconcile/internal/release/delivery", "./reconcile/internal/release/releases",
}

// overlay is the value of the go command's flag -overlay. It hides test files from the compiler.
type overlay struct {
	// Replace maps the path of each hidden file to the empty string.
	Replace map[string]string
	tests   []testFunction // in those files
}

// hideExternalTests returns the overlay that hides the external tests of some packages of the module in root.
func hideExternalTests(root string, dirs []string) (overlay, error) {
	hidden := overlay{Replace: map[string]string{}}
	for _, dir := range dirs {
		found, err := build.ImportDir(filepath.Join(root, dir), 0)
		if err != nil {
			return overlay{}, err
		}
		for _, name := range found.XTestGoFiles {
			file := filepath.Join(dir, name)
			tests, err := parseTestFile(root, file)
			if err != nil {
				return overlay{}, err
			}
			hidden.Replace[file] = ""
			hidden.tests = append(hidden.tests, tests...)
		}
	}
	return hidden, nil
}

// countTests returns the number of hidden tests that make test-all runs.
func (o overlay) countTests() int {
	standard := standardTests(isAnyPackage)
	return len(slices.DeleteFunc(slices.Clone(o.tests), func(test testFunction) bool { return !standard.includes(test) }))
}

// writeJSONFile stores a value in a temporary file, which the caller removes.
func writeJSONFile(value any) (name string, err error) {
	file, err := os.CreateTemp("", "testrun-")
	if err != nil {
		return "", err
	}
	defer file.Close()
	return file.Name(), json.NewEncoder(file).Encode(value)
}
