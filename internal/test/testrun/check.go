package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"time"

	"github.com/mesh-control/mesh/internal/test/testrun/internal/check"
)

// shortMinutes is the longest stage that CI has time for.
const shortMinutes = 12

// buildPackages builds a commit's packages for the first stage that needs them.
const buildPackages = `export MESH_TEST_RELEASE=$SHARED/dist
if [ ! -d "$MESH_TEST_RELEASE" ]; then
  rm -rf dist; make packages TARGETS=linux/` + runtime.GOARCH + `; mv dist "$MESH_TEST_RELEASE"
fi
`

func runCheck(ctx context.Context, args []string) error {
	flags := flag.NewFlagSet("check", flag.ExitOnError)
	names := flags.String("stages", "", "stages to run, separated by spaces, or auto for the short one that passed longest ago")
	budget := flags.String("budget", "", "run the stages that passed longest ago and fit in this time, such as 20m; 0 only prints the results")
	results := flags.String("results", "", "directory of the results and logs")
	if err := flags.Parse(args); err != nil {
		return err
	}
	// This program was compiled from the checkout, so an edited stage would record a pass for a commit that lacks the edit.
	changes, _ := exec.CommandContext(ctx, "git", "status", "--porcelain", "internal/test/testrun").Output() // the check explains a missing clone
	if len(changes) > 0 {
		return errors.New("internal/test/testrun, which defines the stages, has uncommitted changes: commit or stash them")
	}
	request := check.Request{Names: strings.Fields(*names)}
	if *budget != "" {
		limit, err := time.ParseDuration(*budget)
		if err != nil {
			return fmt.Errorf("BUDGET must be a duration such as 20m: %w", err)
		}
		request.Budget = &limit
	}
	return check.Check{Repository: ".", Dir: *results, ListStages: listCheckStages, Out: os.Stdout}.Run(ctx, request)
}

// listCheckStages turns the table of stages into scripts for a clone.
func listCheckStages(clone string) ([]check.Stage, error) {
	tests, err := findTestFunctions(clone)
	if err != nil {
		return nil, err
	}
	var list []check.Stage
	for _, s := range stages {
		whole := check.Stage{
			Name: s.name, Script: s.script, Estimate: time.Duration(s.minutes) * time.Minute,
			Optional: s.kind == optional, Short: s.kind == long && s.minutes <= shortMinutes,
		}
		if s.script == "" {
			whole.Script = "TIER=long GROUP=" + s.name + ` TEST_LOG="$LOG.json" scripts/test`
		}
		if !s.perTest {
			list = append(list, whole)
			continue
		}
		for _, test := range tests {
			if !s.tests.includes(test) || test.compilesWith("") {
				continue
			}
			part := whole
			part.Name += "/" + strings.TrimPrefix(test.name, "Test")
			part.Script = fmt.Sprintf("PACKAGES=%s %s -run '^%s$'", test.dir, whole.Script, test.name)
			if test.dir == "./e2e/release" || s.name == "systemd" {
				part.Script = buildPackages + part.Script
			}
			list = append(list, part)
		}
	}
	return list, nil
}
