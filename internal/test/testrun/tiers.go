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

// planStages groups packages into go test commands for a tier. The e2e tests run separately, because installing
// a mesh would starve the integration tests of CPU.
func planStages(tier string, packages []string) ([]stage, error) {
	integration := newStage("unit and integration", packages, isIntegration)
	e2e := newStage("e2e", packages, isEndToEnd)
	stages, ok := map[string][]stage{
		"unit":        {{name: "unit", flags: []string{"-short"}, packages: packages}},
		"integration": {withoutLongTests(integration)},
		"e2e":         {withoutLongTests(e2e)},
		"standard":    {withoutLongTests(integration), withoutLongTests(e2e)},
		"all":         {integration, e2e},
	}[tier]
	if !ok {
		return nil, fmt.Errorf("unknown tier %q: use unit, integration, e2e, standard, long or all", tier)
	}
	return withoutEmptyStages(stages), nil
}

// newStage returns a stage for the packages whose relative directories are selected.
func newStage(name string, packages []string, selected func(dir string) bool, flags ...string) stage {
	// Test GOMAXPROCS+1 packages in parallel, because tests with servers spend about half their time waiting.
	// Higher parallelism can trigger Mesh's own timeouts, such as those of health checks.
	s := stage{name: name, flags: append([]string{fmt.Sprintf("-p=%d", runtime.GOMAXPROCS(0)+1)}, flags...)}
	for _, importPath := range slices.SortedStableFunc(slices.Values(packages), comparePackagesSlowestFirst) {
		if selected(relativePackagePath(importPath)) {
			s.packages = append(s.packages, importPath)
		}
	}
	return s
}

func withoutEmptyStages(stages []stage) []stage {
	return slices.DeleteFunc(stages, func(s stage) bool { return len(s.packages) == 0 })
}

func isIntegration(dir string) bool { return !isEndToEnd(dir) }

func isEndToEnd(dir string) bool { return dir == "./genesis" || strings.HasPrefix(dir+"/", "./e2e/") }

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
