package main

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"
)

// outputLines is the number of lines printed from both the start and the end of a failed test's output. The
// log file has the full output.
const outputLines = 60

// testEvent is a line of go test -json; see go doc test2json.
type testEvent struct {
	Action, Package, Test, Output string
	Elapsed                       float64
}

// testID names a test, or a whole package if test is empty.
type testID struct{ dir, test string }

func (id testID) String() string { return strings.TrimSpace(id.dir + " " + id.test) }

// result is the state of a test or a package.
type result struct {
	testID
	started time.Time // zero while the test is paused in t.Parallel
	seconds float64
	cpu     float64 // a package's CPU time in seconds
	output  []byte
	tags    []string // the -tags flag of a failure's stage
	env     []string // the variables that it sets
}

// report is an io.Writer that collects results from the output of go test -json.
type report struct {
	out      io.Writer
	verbose  bool
	quick    bool // the rest tier runs the skipped tests, so they are only counted
	started  time.Time
	problems []string // errors of the test run as a whole, not of any one package

	mu                      sync.Mutex
	partial                 []byte // output after the last newline, buffered until the line is complete
	running                 map[testID]*result
	passed, failed, skipped []*result
	left                    int // tests that the quick tier has skipped
	packages                []*result
	tags                    []string // the -tags flag of the current go test command
	env                     []string // the variables that it sets
	done, total             int      // finished and total packages of the current go test command
}

func newReport(out io.Writer, verbose bool) *report {
	return &report{out: out, verbose: verbose, started: time.Now(), running: map[testID]*result{}}
}

func (r *report) startInvocation(s invocation) {
	r.tags = extractBuildTagFlags(s.flags)
	r.env = s.env
	r.done, r.total = 0, len(s.packages)
	fmt.Fprintf(r.out, "== %s tests\n", s.name)
}

func (r *report) Write(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.partial = append(r.partial, p...)
	for {
		line, rest, complete := bytes.Cut(r.partial, []byte("\n"))
		if !complete {
			return len(p), nil
		}
		r.partial = rest
		var e testEvent
		switch {
		case json.Unmarshal(line, &e) != nil:
			fmt.Fprintf(r.out, "%s\n", line)
		case e.Package == "": // compiler output has no package
			fmt.Fprint(r.out, e.Output)
		default:
			r.recordEvent(e)
		}
	}
}

func (r *report) recordEvent(e testEvent) {
	id := testID{relativePackagePath(e.Package), e.Test}
	if r.verbose {
		fmt.Fprint(r.out, e.Output)
	}
	if r.running[id] == nil && e.Action != "run" {
		if e.Action != "output" && e.Test != "" {
			return
		}
		id.test = "" // attribute output printed after a test has ended to the test's package
	}
	if r.running[id] == nil {
		r.running[id] = &result{testID: id, started: time.Now()}
	}
	current := r.running[id]
	switch e.Action {
	case "output":
		if seconds, ok := parseCPULine(e.Output); ok {
			current.cpu = seconds
		} else if !framing.MatchString(e.Output) {
			current.output = append(current.output, e.Output...)
		}
	case "pause":
		current.started = time.Time{}
	case "cont":
		current.started = time.Now()
	case "pass", "fail", "skip":
		delete(r.running, id)
		current.seconds = e.Elapsed
		if id.test == "" {
			r.recordPackageResult(current, e.Action)
		} else {
			r.recordTestResult(current, e.Action)
		}
	}
}

// framing matches the lines that the testing package prints around a test's own output.
var framing = regexp.MustCompile(`^\s*(=== (RUN|PAUSE|CONT|NAME) |--- (PASS|FAIL|SKIP): )|^(PASS|FAIL)(\n|\t)`)

func (r *report) recordTestResult(test *result, action string) {
	switch action {
	case "pass":
		test.output = nil
		r.passed = append(r.passed, test)
	case "skip":
		if r.quick {
			r.left++
			return
		}
		r.skipped = append(r.skipped, test)
	default:
		test.tags = r.tags
		test.env = r.env
		r.failed = append(r.failed, test)
		fmt.Fprintf(r.out, "--- FAIL: %s (%.1fs)\n", test, test.seconds)
		r.printFailureOutput(test)
	}
}

func (r *report) recordPackageResult(pkg *result, action string) {
	r.done++
	if action == "skip" { // no test files
		return
	}
	status := "ok"
	if action == "fail" {
		status = "FAIL"
		r.failPackage(pkg)
	}
	maps.DeleteFunc(r.running, func(id testID, _ *result) bool { return id.dir == pkg.dir })
	r.packages = append(r.packages, pkg)
	fmt.Fprintf(r.out, "[%d/%d] %-4s %6.1fs %6.1fs CPU  %s\n", r.done, r.total, status, pkg.seconds, pkg.cpu, pkg)
}

// failPackage fails the tests that a crash or timeout cut short. If no test failed, as after a
// compile error or a goroutine leak, the package counts as one failure.
func (r *report) failPackage(pkg *result) {
	for _, test := range r.runningTests() {
		if test.dir == pkg.dir {
			test.seconds = time.Since(test.started).Seconds()
			test.output = append(test.output, "    the test binary exited while this test was running\n"...)
			r.recordTestResult(test, "fail")
		}
	}
	if slices.ContainsFunc(r.failed, func(test *result) bool { return test.dir == pkg.dir }) {
		r.printFailureOutput(pkg)
	} else {
		r.recordTestResult(pkg, "fail")
	}
}

func (r *report) printFailureOutput(failure *result) {
	if r.verbose {
		return
	}
	lines := slices.Collect(strings.Lines(string(failure.output)))
	if omitted := len(lines) - 2*outputLines; omitted > 0 {
		lines = slices.Replace(lines, outputLines, outputLines+omitted, fmt.Sprintf("    ... %d more lines in the log ...\n", omitted))
	}
	fmt.Fprint(r.out, strings.Join(lines, ""))
}

// runningTests returns the tests in progress, sorted by package and then by start time.
func (r *report) runningTests() []*result {
	tests := slices.SortedFunc(maps.Values(r.running), func(a, b *result) int {
		return cmp.Or(cmp.Compare(a.dir, b.dir), a.started.Compare(b.started))
	})
	return slices.DeleteFunc(tests, func(test *result) bool { return test.test == "" || test.started.IsZero() })
}

// printProgress prints the totals so far and the oldest running test of each package.
func (r *report) printProgress() {
	r.mu.Lock()
	defer r.mu.Unlock()
	fmt.Fprintf(r.out, "... %s\n", r.formatTotals())
	for _, test := range slices.CompactFunc(r.runningTests(), func(a, b *result) bool { return a.dir == b.dir }) {
		fmt.Fprintf(r.out, "      running for %s: %s\n", time.Since(test.started).Round(time.Second), test)
	}
}

func (r *report) formatTotals() string {
	return fmt.Sprintf("%d passed, %d failed, %d skipped in %s", len(r.passed), len(r.failed), len(r.skipped), time.Since(r.started).Round(time.Second))
}
