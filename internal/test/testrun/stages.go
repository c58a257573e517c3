package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

// Patterns of test names, in the syntax of go test -run and -skip.
const (
	// ledgerTests have a lab of their own.
	ledgerTests = "^TestSoakLedgers$"
	// cloudTests do too.
	cloudTests = "^TestLongRentedMachines$"
	// recreateTests have two.
	recreateTests = "^TestLongRepositoryRecreates"
	// loopTests build and push everything that is behind, so they share their lab with no others.
	loopTests = "^TestLongLoop"
	// giteaTests need a Gitea server, which Debian lacks.
	giteaTests = "^TestLongGitea"
	// nodeNetworkTests connect to containers, which they cannot do if the engine has a network namespace of its own.
	nodeNetworkTests = "^TestInternalNetworkConnects"
	// systemdTests install the packages in an emulated machine, which takes much longer than the other platform tests.
	systemdTests = "^TestSetUpAndProtectServerUnderSystemd$"
)

// stage is a row of make check-release. It either runs tests or has a script.
type stage struct {
	name    string
	minutes int // an estimate for two cores, until the stage has passed once
	kind    stageKind
	tests   selection
	deps    string // the purpose for scripts/deps; the default is long
	perTest bool   // the check treats each test as a stage of that many minutes, so that an interruption loses little
	script  string
}

type stageKind int

const (
	long     stageKind = iota // run by make test-long without GROUP
	always                    // run by CI for every change
	special                   // run by make test-long only by name
	optional                  // not required for a release
)

var stages = []stage{
	{name: "run", minutes: 10, kind: always, script: "trap 'make clean' EXIT; make clean; make run; make run"},
	{name: "test", minutes: 25, kind: always, script: "make test; make test-all TIER=rest"},
	{name: "lint", minutes: 6, kind: always, script: "make lint"},
	{name: "cross-compile", minutes: 6, kind: always, script: "scripts/cross-compile"},
	{name: "api", minutes: 3, kind: always, deps: "test", tests: compatTests("^TestReleased")},
	{name: "race-short", minutes: 5, kind: always, deps: "test", tests: selection{
		packages: isConcurrent, skip: testenv.LeftOutByDefault(), flags: []string{"-race"}, env: []string{"CGO_ENABLED=1"},
	}},

	{name: "lab", minutes: 35, tests: selection{packages: in("./e2e/lab"), skip: ledgerTests + "|" + cloudTests + "|" + recreateTests + "|" + loopTests}},
	{name: "loop", minutes: 32, tests: selection{packages: in("./e2e/lab"), run: loopTests}},
	{name: "ledgers", minutes: 20, tests: selection{packages: in("./e2e/lab"), run: ledgerTests}},
	{name: "recreate", minutes: 20, tests: selection{packages: in("./e2e/lab"), run: recreateTests}},
	{name: "cloud", minutes: 8, tests: selection{packages: in("./e2e/lab"), run: cloudTests}},
	{name: "air-gapped", minutes: 20, tests: selection{packages: in("./e2e/bare")}},
	{name: "install", minutes: 19, tests: selection{packages: in("./genesis"), run: testenv.LongTests}},
	{name: "upgrade", minutes: 130, tests: selection{packages: in("./e2e"), run: testenv.LongTests, flags: []string{"-timeout=3h"}}},
	{name: "previous", minutes: 25, tests: compatTests("^TestPreviousRelease")},
	{name: "podman", minutes: 4, tests: selection{
		packages: isIntegration, run: testenv.EachEngineTests, skip: testenv.LongTests + "|" + testenv.EngineSubtests("docker"),
	}},
	{name: "stress", minutes: 6, tests: selection{packages: isIntegration, run: testenv.SoakTests}},
	{name: "builds", minutes: 17, tests: selection{packages: isBuilder, run: testenv.SlowTests}},
	{name: "containers", minutes: 18, tests: selection{packages: isContainers, run: testenv.SlowTests}},
	{name: "cli", minutes: 35, tests: selection{packages: in("./cmd/mesh"), run: testenv.SlowTests, skip: giteaTests}},
	{name: "slow", minutes: 23, tests: selection{packages: isOtherIntegration, run: testenv.SlowTests}},

	// Its Docker comes from Debian testing, which changes daily, so CI does not choose it.
	{name: "containerd", minutes: 6, kind: special, deps: "containerd", tests: selection{
		packages: in("./reconcile/host", "./reconcile/host/engine"), run: testenv.EachEngineTests,
		skip: nodeNetworkTests + "|" + testenv.EngineSubtests("podman"),
		env:  []string{testenv.EngineVariable + "=" + testenv.ContainerdStore},
	}},
	{name: "gitea", minutes: 5, kind: special, deps: "gitea", tests: selection{packages: in("./cmd/mesh"), run: giteaTests}},
	{name: "mutants", minutes: 40, kind: special, deps: "test", tests: selection{
		packages: in("./internal/test/mutants"), tag: "mutants", flags: []string{"-timeout=3h"},
	}},
	{name: "packages", minutes: 15, kind: special, perTest: true, tests: selection{
		packages: in("./e2e/release", "./genesis/internal/convert"), tag: "packages", flags: []string{"-timeout=4h"},
	}},
	{name: "machines", minutes: 90, kind: special, deps: "machines", tests: selection{
		packages: in("./e2e/machines"), tag: "machines", flags: []string{"-parallel=16", "-timeout=2h"},
	}},
	{name: "windows", minutes: 10, kind: special, deps: "platforms", tests: selection{packages: in("./e2e"), tag: "platforms", run: "^TestWindowsCLI"}},
	{name: "arm64", minutes: 5, kind: special, deps: "platforms", tests: selection{packages: in("./builder"), tag: "platforms", run: "^TestARM64"}},
	{name: "platforms", minutes: 15, kind: special, deps: "platforms", perTest: true, tests: selection{
		packages: in("./e2e/platforms"), tag: "platforms", skip: systemdTests, flags: []string{"-timeout=2h"},
	}},
	{name: "systemd", minutes: 80, kind: special, deps: "platforms", perTest: true, tests: selection{
		packages: in("./e2e/platforms"), tag: "platforms", run: systemdTests, flags: []string{"-timeout=4h"},
	}},
	{name: "ha", minutes: 12, kind: special, deps: "ha", perTest: true, tests: selection{
		packages: in("./e2e/lab"), tag: "ha", run: "^TestHA", skip: "^TestHADatabase",
	}},
	{name: "ha-database", minutes: 12, kind: special, deps: "cluster", tests: selection{packages: in("./e2e/lab"), tag: "ha", run: "^TestHADatabase"}},
	{name: "fuzz", minutes: 30, kind: special, script: "scripts/deps test; scripts/fuzz 10s"},

	{name: "bench", minutes: 180, kind: optional, script: "make bench"},
	{name: "race", minutes: 180, kind: optional, script: "scripts/deps; scripts/test -race -timeout 3h"},
	{name: "soak", minutes: 600, kind: optional, script: "make soak"},
}

func compatTests(run string) selection {
	return selection{packages: in("./e2e/compat"), tag: "compat", run: run}
}

func isConcurrent(dir string) bool {
	return strings.HasPrefix(dir+"/", "./internal/network/ingress/") || in(
		"./internal/bus", "./internal/protocol/stream", "./internal/work", "./reconcile/extension",
		"./reconcile/internal/machines/dispatch", "./reconcile/internal/machines/streams",
		"./reconcile/host/commands", "./reconcile/host/services", "./reconcile/host/internal/runner",
	)(dir)
}

func isBuilder(dir string) bool {
	return strings.Contains(dir, "builder") || dir == "./cmd/mesh-buildkit"
}

func isContainers(dir string) bool {
	return strings.HasPrefix(dir, "./reconcile/host") || dir == "./modules" || dir == "./internal/project/composefile"
}

func isOtherIntegration(dir string) bool {
	return isIntegration(dir) && !isBuilder(dir) && !isContainers(dir) && dir != "./cmd/mesh"
}

func in(dirs ...string) func(string) bool {
	return func(dir string) bool { return slices.Contains(dirs, dir) }
}

// findTestStages returns the named stages, or all long ones if there are no names.
func findTestStages(names []string) ([]stage, error) {
	var found []stage
	var known []string
	for _, s := range stages {
		if s.script != "" {
			continue
		}
		known = append(known, s.name)
		if slices.Contains(names, s.name) || (len(names) == 0 && s.kind == long) {
			found = append(found, s)
		}
	}
	for _, name := range names {
		if !slices.Contains(known, name) {
			return nil, fmt.Errorf("unknown group %q: use %s", name, strings.Join(known, ", "))
		}
	}
	return found, nil
}
