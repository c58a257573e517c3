package main

import (
	"fmt"
	"slices"
	"strings"
)

// Names decide which tests `make test` leaves to `make test-long`. Both use these patterns, in the syntax of
// go test -run and -skip, so that no test is left out of both.
const (
	slowTests = "^TestLong[A-Z]"
	soakTests = "^TestSoak"
	longTests = slowTests + "|" + soakTests
	// ledgerTests have a lab of their own.
	ledgerTests = "^TestSoakLedgers$"
	// cloudTests do too.
	cloudTests = "^TestLongRentedMachines$"
	// eachEngineTests have a subtest for Docker and one for Podman, at the first or second level.
	eachEngineTests = "OnEachEngine$"
)

func engineSubtests(engine string) string {
	return fmt.Sprintf("%[1]s/^%[2]s$|%[1]s/./^%[2]s$", eachEngineTests, engine)
}

// longPackages contain only long tests.
var longPackages = []string{"./e2e/lab", "./e2e/bare"}

func withoutLongTests(s stage) stage {
	s.flags = append(slices.Clone(s.flags), "-skip="+longTests+"|"+engineSubtests("podman"))
	s.packages = slices.DeleteFunc(slices.Clone(s.packages), func(importPath string) bool {
		return slices.Contains(longPackages, relativePackagePath(importPath))
	})
	return s
}

// longGroup is a part of make test-long. Each CI run has time for one.
type longGroup struct {
	name     string
	selected func(dir string) bool // selects the packages
	flags    []string
	paths    []string // a changed file whose path contains one of these selects the group
}

var longGroups = []longGroup{
	{"lab", in("./e2e/lab"), []string{"-skip=" + ledgerTests + "|" + cloudTests},
		[]string{"e2e/lab/", "internal/lab/", "reconcile/internal/appbackup/", "reconcile/internal/releases/", "reconcile/capacity/", "modules/"}},
	{"ledgers", in("./e2e/lab"), []string{"-run=" + ledgerTests},
		[]string{"e2e/lab/ledger", "reconcile/host/gate", "reconcile/internal/appbackup/", "reconcile/internal/moduledata/"}},
	{"cloud", in("./e2e/lab"), []string{"-run=" + cloudTests},
		[]string{"e2e/lab/cloud", "internal/firewall/", "reconcile/host/firewall", "reconcile/host/join/", "reconcile/compose/addresses"}},
	{"air-gapped", in("./e2e/bare"), nil,
		[]string{"e2e/bare/", "internal/carried/", "cmd/mesh-carried/", "genesis/internal/images/"}},
	{"install", in("./genesis"), []string{"-run=" + longTests},
		[]string{"genesis/", "cmd/mesh-genesis/", "internal/foundation/", "reconcile/backup/"}},
	{"upgrade", in("./e2e"), []string{"-run=" + longTests},
		[]string{"e2e/upgrade", "e2e/move", "reconcile/host/internal/appdata/", "reconcile/host/succession/", "reconcile/internal/controlplane/"}},
	{"version1", in("./e2e/compat"), []string{"-tags=compat", "-run=Version1$"},
		[]string{"e2e/compat/", "schema/", "/migrations/"}},
	{"version2", in("./e2e/compat"), []string{"-tags=compat", "-run=Version2$"},
		[]string{"e2e/compat/", "schema/", "/migrations/", "internal/protocol/"}},
	{"version3", in("./e2e/compat"), []string{"-tags=compat", "-run=Version3$"},
		[]string{"e2e/compat/", "schema/", "/migrations/", "internal/protocol/", "internal/upload/"}},
	{"podman", isIntegration,
		[]string{"-run=" + eachEngineTests, "-skip=" + longTests + "|" + engineSubtests("docker")},
		[]string{"reconcile/host/engine/", "builder/engine/", "internal/engineread/"}},
	{"stress", isIntegration, []string{"-run=" + soakTests},
		[]string{"internal/bus/", "internal/git/", "reconcile/work/", "registry/"}},
	{"builds", isBuilder, []string{"-run=" + slowTests},
		[]string{"builder/", "internal/buildkitd/", "internal/carried/"}},
	{"containers", isContainers, []string{"-run=" + slowTests},
		[]string{"reconcile/host/", "modules/", "internal/composefile/", "internal/ingress/"}},
	{"cli", in("./cmd/mesh"), []string{"-run=" + slowTests}, []string{"cmd/mesh/"}},
	{"slow", isOtherIntegration, []string{"-run=" + slowTests},
		[]string{"internal/bus/", "reconcile/inventory/", "reconcile/internal/", "reconcile/registries/", "reconcile/retention/", "packages/", "examples/plugin"}},
}

func isBuilder(dir string) bool {
	return strings.Contains(dir, "builder") || dir == "./cmd/mesh-buildkit"
}

func isContainers(dir string) bool {
	return strings.HasPrefix(dir, "./reconcile/host") || dir == "./modules" || dir == "./internal/composefile"
}

func isOtherIntegration(dir string) bool {
	return isIntegration(dir) && !isBuilder(dir) && !isContainers(dir) && dir != "./cmd/mesh"
}

func in(dir string) func(string) bool { return func(other string) bool { return other == dir } }

// planLongStages returns a stage for each of the named groups, or for every group if there are no names.
func planLongStages(names, packages []string) ([]stage, error) {
	var stages []stage
	var known []string
	for _, group := range longGroups {
		known = append(known, group.name)
		if len(names) == 0 || slices.Contains(names, group.name) {
			stages = append(stages, newStage(group.name, packages, group.selected, group.flags...))
		}
	}
	for _, name := range names {
		if !slices.Contains(known, name) {
			return nil, fmt.Errorf("unknown group %q: use %s", name, strings.Join(known, ", "))
		}
	}
	return withoutEmptyStages(stages), nil
}

// chooseLongGroup returns a group that the changed files select, or any group if they select none.
// Successive turns rotate through the candidates.
func chooseLongGroup(changed []string, turn int) string {
	candidates := slices.DeleteFunc(slices.Clone(longGroups), func(group longGroup) bool {
		return !slices.ContainsFunc(changed, group.covers)
	})
	if len(candidates) == 0 {
		candidates = longGroups
	}
	return candidates[turn%len(candidates)].name
}

func (g longGroup) covers(file string) bool {
	return slices.ContainsFunc(g.paths, func(part string) bool { return strings.Contains(file, part) })
}
