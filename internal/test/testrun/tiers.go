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

// slowest lists the packages with the longest tests. They start first, so that none is left running alone at
// the end.
var slowest = []string{
	"./e2e/lab", "./e2e", "./e2e/bare", "./genesis",
	"./reconcile/host", "./cmd/mesh", "./reconcile", "./builder", "./modules", "./cmd/mesh-builder", "./internal/bus",
}

// planStages groups packages into go test commands for a tier: unit, integration, e2e or all. The e2e tests
// run separately, because installing meshes would starve the integration tests of CPU.
func planStages(tier string, packages []string) ([]stage, error) {
	// Test GOMAXPROCS+1 packages in parallel, because tests with servers spend about half their time waiting.
	// Higher parallelism can trigger Mesh's own timeouts, such as those of health checks.
	flags := []string{fmt.Sprintf("-p=%d", runtime.GOMAXPROCS(0)+1)}
	integration, e2e := stage{name: "unit and integration", flags: flags}, stage{name: "e2e", flags: flags}
	for _, name := range slices.SortedStableFunc(slices.Values(packages), comparePackagesSlowestFirst) {
		if isEndToEndPackage(name) {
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

func isEndToEndPackage(importPath string) bool {
	dir := relativePackagePath(importPath)
	return dir == "./genesis" || strings.HasPrefix(dir+"/", "./e2e/")
}

func comparePackagesSlowestFirst(a, b string) int {
	rank := func(importPath string) int {
		if i := slices.Index(slowest, relativePackagePath(importPath)); i >= 0 {
			return i
		}
		return len(slowest)
	}
	return cmp.Compare(rank(a), rank(b))
}

// relativePackagePath converts a Mesh import path to a relative one, such as ./internal/bus.
func relativePackagePath(importPath string) string {
	return strings.Replace(importPath, module, ".", 1)
}
