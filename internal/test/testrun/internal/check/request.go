package check

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// Request selects stages. The zero value selects all required ones.
type Request struct {
	Names  []string       // or only auto, for the short stage that passed longest ago
	Budget *time.Duration // limits the selection to the stages that passed longest ago and fit
}

func (q Request) isAuto() bool { return slices.Equal(q.Names, []string{"auto"}) }

// choose returns the selected stages that a commit has not passed, in the order in which to run them. Among those that have
// never passed, turn rotates the first, so that machines without a record still cover them all.
func (q Request) choose(all []Stage, results *record, commit string, turn int) ([]Stage, error) {
	chosen, err := q.filter(all)
	if err != nil {
		return nil, err
	}
	chosen = slices.DeleteFunc(chosen, func(s Stage) bool {
		_, passed := results.lastOn(s, commit, true)
		return passed
	})
	if len(chosen) > 0 && (q.isAuto() || q.Budget != nil) {
		first := turn % len(chosen)
		chosen = slices.Concat(chosen[first:], chosen[:first])
		slices.SortStableFunc(chosen, func(a, b Stage) int {
			passOfA, _ := results.lastPass(a)
			passOfB, _ := results.lastPass(b)
			return passOfA.Started.Compare(passOfB.Started)
		})
	}
	chosen = failedFirst(chosen, results)
	if q.Budget != nil {
		chosen = withinBudget(chosen, results, *q.Budget)
	}
	if q.isAuto() {
		return chosen[:min(1, len(chosen))], nil
	}
	return chosen, nil
}

func (q Request) filter(all []Stage) ([]Stage, error) {
	all = slices.Clone(all)
	if q.isAuto() {
		return slices.DeleteFunc(all, func(s Stage) bool { return !s.Short }), nil
	}
	if len(q.Names) == 0 {
		return slices.DeleteFunc(all, func(s Stage) bool { return s.Optional }), nil
	}
	for _, name := range q.Names {
		if !slices.ContainsFunc(all, func(s Stage) bool { return s.hasName(name) }) {
			return nil, fmt.Errorf("unknown stage %q: make check-release BUDGET=0 lists them", name)
		}
	}
	return slices.DeleteFunc(all, func(s Stage) bool { return !slices.ContainsFunc(q.Names, s.hasName) }), nil
}

func (s Stage) hasName(name string) bool { return strings.HasPrefix(s.Name+"/", name+"/") }

func failedFirst(stages []Stage, results *record) []Stage {
	var failed, others []Stage
	for _, s := range stages {
		if results.failedLast(s) {
			failed = append(failed, s)
		} else {
			others = append(others, s)
		}
	}
	return append(failed, others...)
}

func withinBudget(stages []Stage, results *record, budget time.Duration) []Stage {
	var fitting []Stage
	for _, s := range stages {
		if estimate := max(results.estimate(s), time.Second); estimate <= budget {
			fitting = append(fitting, s)
			budget -= estimate
		}
	}
	return fitting
}
