package main

import (
	"cmp"
	"fmt"
	"runtime"
	"slices"
	"strings"
)

const module = "github.com/mesh-control/mesh"

// stage is one go test command.
type stage struct {
	name     string
	flags    []string
	packages []string
}

// slowest lists the packages that start first, so that none is left running alone at the end.
var slowest = []string{
	"./e2e/lab", "./e2e", "./e2e/bare", "./genesis",
	"./reconcile/host", "./cmd/mesh", "./reconcile", "./builder", "./modules", "./cmd/mesh-builder", "./internal/bus",
}

// planStages splits the packages of a tier into stages. The e2e stage runs on its own, because
// its installs would starve the integration tests of CPU.
func planStages(tier string, packages []string) ([]stage, error) {
	// Tests with servers spend about half their time waiting. More packages than this risk
	// timeouts in the product, such as health check windows.
	flags := []string{fmt.Sprintf("-p=%d", runtime.GOMAXPROCS(0)+1)}
	integration, e2e := stage{name: "unit and integration", flags: flags}, stage{name: "e2e", flags: flags}
	for _, name := range slices.SortedStableFunc(slices.Values(packages), slowestFirst) {
		if installsMesh(name) {
			e2e.packages = append(e2e.packages, name)
		} else {
			integration.packages = append(integration.packages, name)
		}
	}
	stages, ok := map[string][]stage{
		"unit":        {{name: "unit", flags: []string{"-short"}, packages: packages}},
		"integration": {integration},
		"e2e":         {e2e},
		"all":         {integration, e2e},
	}[tier]
	if !ok {
		return nil, fmt.Errorf("unknown tier %q: use unit, integration, e2e or all", tier)
	}
	return slices.DeleteFunc(stages, func(s stage) bool { return len(s.packages) == 0 }), nil
}

func installsMesh(importPath string) bool {
	dir := directory(importPath)
	return dir == "./genesis" || strings.HasPrefix(dir+"/", "./e2e/")
}

func slowestFirst(a, b string) int {
	rank := func(importPath string) int {
		if i := slices.Index(slowest, directory(importPath)); i >= 0 {
			return i
		}
		return len(slowest)
	}
	return cmp.Compare(rank(a), rank(b))
}

// directory shortens an import path of this module to the form that PACKAGES accepts.
func directory(importPath string) string {
	return strings.Replace(importPath, module, ".", 1)
}
