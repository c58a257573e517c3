package main

import (
	"cmp"
	"fmt"
	"runtime"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

const module = "github.com/mesh-control/mesh"

// slowest lists the packages with the longest tests. They start first, so that none is left running alone at
// the end.
var slowest = []string{
	"./e2e/lab", "./e2e", "./e2e/bare", "./genesis",
	"./reconcile/host", "./cmd/mesh", "./reconcile", "./reconcile/internal/data/appbackup", "./reconcile/internal/release/releases",
	"./reconcile/internal/observe/dashboard", "./reconcile/internal/network/routing", "./builder", "./modules", "./cmd/mesh-builder", "./internal/bus",
}

// standardTests returns the tests of make test-all in some packages.
func standardTests(packages func(dir string) bool) selection {
	return selection{
		packages: func(dir string) bool { return packages(dir) && !slices.Contains(longPackages, dir) },
		skip:     testenv.LeftOutByDefault(),
	}
}

// mixedTests is like [standardTests], for packages that may include the e2e tests. Those mostly wait for their mesh, so they
// run beside the others, as one more package.
func mixedTests(packages func(dir string) bool) selection {
	tests := standardTests(packages)
	tests.flags = []string{fmt.Sprintf("-p=%d", runtime.GOMAXPROCS(0)+2)}
	return tests
}

// longPackages contain only long tests.
var longPackages = []string{"./e2e/lab", "./e2e/bare"}

// mainLoopTests are the only tests of make test that start servers.
const mainLoopTests = "^TestMainLoop"

// findTier returns the parts of a tier.
func findTier(tier string, groups []string) ([]stage, error) {
	switch tier {
	case quickTier:
		short := standardTests(isAnyPackage)
		short.skip += "|" + mainLoopTests
		short.flags = []string{"-short"}
		short.internalOnly = testedThroughController
		mainLoop := selection{packages: in("./cmd/mesh"), run: mainLoopTests}
		return []stage{{name: "main loop", tests: mainLoop}, {name: "unit", tests: short}}, nil
	case "standard":
		return []stage{{name: "unit, integration and e2e", tests: mixedTests(isAnyPackage)}}, nil
	case "long":
		return findTestStages(groups)
	case "all": // labs would starve the integration tests of CPU
		return []stage{
			{name: "unit and integration", tests: selection{packages: isIntegration}},
			{name: "e2e", tests: selection{packages: isEndToEnd}},
		}, nil
	}
	return nil, fmt.Errorf("unknown tier %q: use quick, rest, standard, changed, long or all", tier)
}

// planInvocations returns a go test command for each stage that selects some of the packages.
func planInvocations(parts []stage, packages []string) []invocation {
	var commands []invocation
	for _, part := range parts {
		if command := part.tests.invocation(part.name, packages); len(command.packages) > 0 {
			commands = append(commands, command)
		}
	}
	return commands
}

func isAnyPackage(string) bool { return true }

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
