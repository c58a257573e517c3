// Command testrun runs go test for scripts/test. It prints progress while the tests run, then the
// failures, the skips with their reasons, and the totals. docs/development/testing.md describes its options.
//
// Usage:
//
//	testrun [flags] -- [go test flags]
//	testrun deps GROUPS    print the purposes for scripts/deps
//	testrun check [flags]  run make check-release
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

const progressInterval = 30 * time.Second

type options struct {
	dir      string // directory of the Go module to test; "" is the working directory
	packages string
	tier     string
	base     string // the changed tier compares with the merge base of this commit
	groups   string
	skips    string
	log      string
	races    string // directory of the race reports of programs; "" without the race detector
	goFlags  []string
}

func main() {
	if len(os.Args) > 3 && os.Args[1] == measureArgument {
		flags, err := readSkipFlag(os.Args[2])
		if err != nil {
			fmt.Println("testrun:", err)
			os.Exit(1)
		}
		os.Exit(runMeasured(slices.Concat(os.Args[3:], flags)))
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	var err error
	switch {
	case len(os.Args) > 1 && os.Args[1] == "check":
		err = runCheck(ctx, os.Args[2:])
	case len(os.Args) == 3 && os.Args[1] == "deps":
		err = printDeps(strings.Fields(os.Args[2]))
	default:
		err = errors.Join(runTestStages(ctx, parseOptions(), os.Stdout), testenv.StopServers())
	}
	if err != nil {
		if !errors.Is(err, errFailed) {
			fmt.Fprintln(os.Stderr, "testrun:", err)
		}
		os.Exit(1)
	}
}

func printDeps(groups []string) error {
	found, err := findTestStages(groups)
	if err != nil {
		return err
	}
	var purposes []string
	for _, s := range found {
		purposes = append(purposes, cmp.Or(s.deps, "long"))
	}
	fmt.Println(strings.Join(slices.Compact(purposes), " "))
	return nil
}

func parseOptions() options {
	var o options
	flag.StringVar(&o.packages, "packages", "./...", "package patterns, separated by spaces")
	flag.StringVar(&o.tier, "tier", "all", "tests to run: quick, rest, standard, changed, long or all")
	flag.StringVar(&o.base, "base", "main", "branch or commit that the changed tier compares with")
	flag.StringVar(&o.groups, "groups", "", "stages for the long tier, separated by spaces; the default is every long one")
	flag.StringVar(&o.skips, "skips", "any", "which skipped tests to allow without failing the run: any, expected (those listed in skips.go) or none")
	flag.StringVar(&o.log, "log", os.DevNull, "file that receives the output of go test -json")
	flag.Parse()
	o.goFlags = flag.Args()
	return o
}

// errFailed means that the run failed and the summary has already explained why, so main prints nothing more.
var errFailed = errors.New("tests failed")

// nothingToRun has the message of each tier that may select no package.
var nothingToRun = map[string]string{changedTier: "No test is affected.", restTier: "Every test has passed already."}

func runTestStages(ctx context.Context, o options, out io.Writer) error {
	accept, err := skipPolicy(o.skips)
	if err != nil {
		return err
	}
	commands, err := plan(ctx, o, out)
	if err != nil {
		return err
	}
	if note := nothingToRun[o.tier]; note != "" && len(commands) == 0 {
		fmt.Fprintln(out, note)
		return nil
	}
	mode := os.O_TRUNC
	if o.tier == restTier {
		mode = os.O_APPEND
	}
	log, err := os.OpenFile(o.log, os.O_WRONLY|os.O_CREATE|mode, 0o644)
	if err != nil {
		return fmt.Errorf("create the test log: %w", err)
	}
	defer log.Close()
	if slices.ContainsFunc(commands, func(s invocation) bool { return slices.Contains(slices.Concat(s.flags, o.goFlags), "-race") }) {
		o.races = testenv.RaceReports()
	}
	if o.races != "" {
		if err := emptyRaceReports(o.races); err != nil {
			return fmt.Errorf("prepare the directory for race reports: %w", err)
		}
	}
	r := newReport(out, slices.Contains(o.goFlags, "-v"))
	r.quick = o.tier == quickTier
	for _, s := range commands {
		r.startInvocation(s)
		if err := runInvocation(ctx, o, s, r, log); err != nil {
			r.problems = append(r.problems, fmt.Sprintf("%s: go test: %v", s.name, err))
			if ctx.Err() != nil || slices.Contains(o.goFlags, "-failfast") {
				break
			}
		}
	}
	r.addRaceReports(o.races)
	if !r.printSummary(accept, o) {
		return errFailed
	}
	return nil
}

func plan(ctx context.Context, o options, out io.Writer) ([]invocation, error) {
	packages, err := listPackages(ctx, o)
	if err != nil {
		return nil, err
	}
	var parts []stage
	switch o.tier {
	case changedTier:
		parts, err = findChangedTier(ctx, o, out)
	case restTier:
		parts, err = findRestTier(o)
	default:
		parts, err = findTier(o.tier, strings.Fields(o.groups))
	}
	if err != nil {
		return nil, err
	}
	if o.tier == "long" {
		tests, err := findTestFunctions(cmp.Or(o.dir, "."))
		if err != nil {
			return nil, err
		}
		for i, part := range parts {
			parts[i].tests = part.tests.withoutUnmatchedPackages(tests)
		}
	}
	return planInvocations(parts, packages), nil
}

// runInvocation runs one go test command and feeds its events to the report and the log.
func runInvocation(ctx context.Context, o options, s invocation, r *report, log io.Writer) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	brokers, stopBrokers, err := testenv.ServeBrokers()
	if err != nil {
		return fmt.Errorf("serve the shared brokers: %w", err)
	}
	defer stopBrokers()
	skipFile, err := writeJSONFile(s.skipIn)
	if err != nil {
		return fmt.Errorf("list the tests to leave out: %w", err)
	}
	defer os.Remove(skipFile)
	hidden, err := hideExternalTests(cmp.Or(o.dir, "."), s.internalOnly)
	if err != nil {
		return fmt.Errorf("list the external tests to leave out: %w", err)
	}
	r.left += hidden.countTests()
	overlayFile, err := writeJSONFile(hidden)
	if err != nil {
		return fmt.Errorf("write the overlay: %w", err)
	}
	defer os.Remove(overlayFile)
	wrapper := fmt.Sprintf(`-exec="%s" %s "%s"`, self, measureArgument, skipFile)
	// Skip vet, which make lint runs. Disable result caching, because go test does not track the sources of
	// the programs that tests build. The caller's flags come last and override these.
	defaults := []string{"test", "-json", "-vet=off", "-count=1", "-timeout=60m", "-overlay=" + overlayFile, wrapper}
	args := slices.Concat(defaults, s.flags, s.packages, o.goFlags)
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Dir = o.dir
	cmd.Env = slices.Concat(os.Environ(), s.env, []string{testenv.BrokersVariable + "=" + brokers})
	// On cancellation, signal the whole process group, because go test does not forward signals to the test
	// binaries.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGINT) }
	cmd.WaitDelay = 30 * time.Second
	cmd.Stdout, cmd.Stderr = io.MultiWriter(log, r), os.Stderr
	done := make(chan error, 1)
	go func() { done <- cmd.Run() }()
	for tick := time.Tick(progressInterval); ; {
		select {
		case err := <-done:
			return err
		case <-tick:
			r.printProgress()
		}
	}
}

// listPackages returns the import paths of the selected packages.
func listPackages(ctx context.Context, o options) ([]string, error) {
	cmd := exec.CommandContext(ctx, "go", slices.Concat([]string{"list", "-find"}, extractBuildTagFlags(o.goFlags), strings.Fields(o.packages))...)
	var stderr strings.Builder
	cmd.Dir, cmd.Stderr = o.dir, &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("list packages %s: %w\n%s", o.packages, err, &stderr)
	}
	return strings.Fields(string(out)), nil
}

// extractBuildTagFlags returns only the -tags arguments of a go command line, with their values.
func extractBuildTagFlags(flags []string) []string {
	var tags []string
	for i, argument := range flags {
		switch name := strings.Replace(argument, "--", "-", 1); {
		case strings.HasPrefix(name, "-tags="):
			tags = append(tags, argument)
		case name == "-tags" && i+1 < len(flags):
			tags = append(tags, argument, flags[i+1])
		}
	}
	return tags
}
