package main

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

const (
	slowestListed = 8
	skipsListed   = 5 // maximum number of skipped tests printed per skip reason
)

// printSummary prints the end of the report and returns whether the run passed.
func (r *report) printSummary(acceptSkip func(reason string) bool, o options) bool {
	r.printLargest("Packages with the most CPU time", r.packages, func(pkg *result) float64 { return pkg.cpu })
	r.printLargest("Slowest tests", slices.Concat(r.passed, r.failed), func(test *result) float64 { return test.seconds })
	if rejected := r.printSkips(acceptSkip); rejected > 0 {
		r.problems = append(r.problems, fmt.Sprintf("unexpected skips with SKIPS=%s: %d", o.skips, rejected))
	}
	r.printRerunCommands(extractBuildTagFlags(o.goFlags))
	if len(r.passed)+len(r.failed)+len(r.skipped)+r.left == 0 {
		r.problems = append(r.problems, "no tests ran: check PACKAGES, TIER, -tags and -run")
	}
	fmt.Fprintf(r.out, "\nLog: %s\n", o.log)
	if r.left > 0 {
		fmt.Fprintf(r.out, "Tests left to make test-all: %d\n", r.left)
	}
	for _, problem := range r.problems {
		fmt.Fprintln(r.out, problem)
	}
	if len(r.failed)+len(r.problems) > 0 {
		fmt.Fprintln(r.out, "FAIL:", r.formatTotals())
		return false
	}
	fmt.Fprintln(r.out, "PASS:", r.formatTotals())
	return true
}

func (r *report) printLargest(title string, results []*result, seconds func(*result) float64) {
	if len(results) <= slowestListed {
		return
	}
	slices.SortFunc(results, func(a, b *result) int { return cmp.Compare(seconds(b), seconds(a)) })
	fmt.Fprintf(r.out, "\n%s:\n", title)
	for _, slow := range results[:slowestListed] {
		fmt.Fprintf(r.out, "  %6.1fs  %s\n", seconds(slow), slow)
	}
}

// printSkips prints the skipped tests, grouped by reason. The accept callback decides whether a reason is
// expected. printSkips returns the number of tests skipped for unexpected reasons.
func (r *report) printSkips(accept func(reason string) bool) (rejected int) {
	byReason := map[string][]*result{}
	for _, test := range r.skipped {
		reason := skipReason(string(test.output))
		byReason[reason] = append(byReason[reason], test)
	}
	for _, reason := range slices.Sorted(maps.Keys(byReason)) {
		tests, label := byReason[reason], "Skipped"
		if !accept(reason) {
			label = "Unexpectedly skipped"
			rejected += len(tests)
		}
		fmt.Fprintf(r.out, "\n%s (%d): %s\n", label, len(tests), reason)
		for _, test := range tests[:min(len(tests), skipsListed)] {
			fmt.Fprintf(r.out, "  %s\n", test)
		}
		if len(tests) > skipsListed {
			fmt.Fprintf(r.out, "  and %d more\n", len(tests)-skipsListed)
		}
	}
	return rejected
}

var logLine = regexp.MustCompile(`(?m)^ {4}\S+\.go:\d+: (.+)$`)

// skipReason returns the first line of the last message that a test logged.
func skipReason(output string) string {
	messages := logLine.FindAllStringSubmatch(output, -1)
	if len(messages) == 0 {
		return "no reason given"
	}
	return messages[len(messages)-1][1]
}

// printRerunCommands prints, for each failed top-level test, the command that reruns it.
func (r *report) printRerunCommands(tags []string) {
	commands := map[string]bool{}
	for _, failure := range r.failed {
		words := slices.Concat(failure.env, []string{"PACKAGES=" + failure.dir, "scripts/test"}, failure.tags, tags)
		if name, _, _ := strings.Cut(failure.test, "/"); name != "" {
			words = append(words, "-run", "'^"+name+"$'")
		}
		commands[strings.Join(words, " ")] = true
	}
	if len(commands) > 0 {
		fmt.Fprintf(r.out, "\nFailed (output above). To rerun:\n  %s\n", strings.Join(slices.Sorted(maps.Keys(commands)), "\n  "))
	}
}
