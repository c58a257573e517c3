package check

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/mesh-control/mesh/internal/files"
)

// resultsDir has a file for each result, so that copying merges the records of two machines.
const (
	resultsDir   = "results"
	resultSuffix = ".result.json"
)

// result is one finished run of a stage.
type result struct {
	Stage   string    `json:"stage"`
	Commit  string    `json:"commit"`
	Passed  bool      `json:"passed"`
	Started time.Time `json:"started"`
	Seconds float64   `json:"seconds"`
}

func newResult(stage, commit string) result {
	return result{Stage: stage, Commit: commit, Started: time.Now().UTC()}
}

func (r result) fileName() string {
	return fmt.Sprintf("%s-%.8s-%s", r.Started.Format("20060102T150405.000"), r.Commit, strings.ReplaceAll(r.Stage, "/", "-"))
}

// record holds the stored results, oldest first.
type record struct {
	dir     string
	results []result
}

func readRecord(dir string) (*record, error) {
	rec := &record{dir: filepath.Join(dir, resultsDir)}
	entries, err := os.ReadDir(rec.dir)
	if err != nil {
		return nil, err
	}
	for _, entry := range entries {
		if !strings.HasSuffix(entry.Name(), resultSuffix) {
			continue
		}
		var r result
		file := filepath.Join(rec.dir, entry.Name())
		if err := files.ReadJSON(file, &r); err != nil {
			return nil, fmt.Errorf("read %s: %w; delete that file to run its stage again", file, err)
		}
		rec.results = append(rec.results, r)
	}
	return rec, nil
}

func (rec *record) add(r result) error {
	rec.results = append(rec.results, r)
	return files.WriteJSON(filepath.Join(rec.dir, r.fileName()+resultSuffix), r)
}

func (rec *record) logPath(r result) string { return filepath.Join(rec.dir, r.fileName()+".log") }

// last returns a stage's newest result that matches.
func (rec *record) last(stage Stage, matches func(result) bool) (result, bool) {
	for _, r := range slices.Backward(rec.results) {
		if r.Stage == stage.Name && matches(r) {
			return r, true
		}
	}
	return result{}, false
}

func (rec *record) lastPass(stage Stage) (result, bool) {
	return rec.last(stage, func(r result) bool { return r.Passed })
}

func (rec *record) lastOn(stage Stage, commit string, passed bool) (result, bool) {
	return rec.last(stage, func(r result) bool { return r.Commit == commit && r.Passed == passed })
}

func (rec *record) failedLast(stage Stage) bool {
	r, found := rec.last(stage, func(result) bool { return true })
	return found && !r.Passed
}

func (rec *record) estimate(stage Stage) time.Duration {
	if r, found := rec.lastPass(stage); found {
		return time.Duration(r.Seconds) * time.Second
	}
	return stage.Estimate
}

// print prints each stage's result on a commit, and its last pass on any.
func (rec *record) print(out io.Writer, all []Stage, commit string) {
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprint(table, "\nSTAGE\tLAST PASS\tMINUTES\tTHIS COMMIT\n")
	var required, complete int
	for _, stage := range all {
		lastPass := "never\t-"
		if r, found := rec.lastPass(stage); found {
			lastPass = fmt.Sprintf("%.8s %s\t%.1f", r.Commit, r.Started.Format(time.DateOnly), r.Seconds/60)
		}
		fmt.Fprintf(table, "%s\t%s\t%s\n", stage.Name, lastPass, rec.describe(stage, commit))
		if stage.Optional {
			continue
		}
		required++
		if _, passed := rec.lastOn(stage, commit, true); passed {
			complete++
		}
	}
	table.Flush()
	fmt.Fprintf(out, "\n%.8s has passed %d of %d required stages. Results and logs are in %s\n", commit, complete, required, rec.dir)
}

func (rec *record) describe(stage Stage, commit string) string {
	_, passed := rec.lastOn(stage, commit, true)
	failure, failed := rec.lastOn(stage, commit, false)
	switch {
	case passed && failed:
		return "flaky: " + rec.logPath(failure)
	case passed:
		return "passed"
	case failed:
		return "failed: " + rec.logPath(failure)
	case stage.Optional:
		return "optional"
	}
	return "to do"
}
