// Package check runs the stages of make check-release in a clean clone of one commit, and stores each result. A later run
// skips the stages that the commit has passed, so an interruption loses only the stage in progress.
package check

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/mesh-control/mesh/internal/lock"
)

// Stage is a part of the check that passes or fails as a whole.
type Stage struct {
	Name string // the name a also selects a/b
	// Script runs in the clone under bash -e. $SHARED is a directory for all stages of the commit, and $LOG the path of its log.
	Script   string
	Estimate time.Duration
	Optional bool // runs only if it is named
	Short    bool // a candidate for the name auto
}

// Check checks the head commit of a repository.
type Check struct {
	Repository string
	Dir        string // for the results, the logs and the clone; the default is in the user's state directory
	ListStages func(clone string) ([]Stage, error)
	Out        io.Writer
}

// Run runs the requested stages and prints all results. It returns an error unless those stages have passed.
func (c Check) Run(ctx context.Context, request Request) error {
	dir, err := createDirectory(c.Dir)
	if err != nil {
		return err
	}
	held, err := lock.Exclusive(filepath.Join(dir, "lock"))
	if errors.Is(err, lock.ErrHeld) {
		return fmt.Errorf("another check is running in %s: wait for it, or set RESULTS to another directory", dir)
	}
	if err != nil {
		return err
	}
	defer held.Close()
	work, err := prepareClone(ctx, c.Repository, dir, c.Out)
	if err != nil {
		return err
	}
	all, err := c.ListStages(work.dir)
	if err != nil {
		return err
	}
	results, err := readRecord(dir)
	if err != nil {
		return err
	}
	chosen, err := request.choose(all, results, work.commit, work.commitCount)
	if err != nil {
		return err
	}
	defer results.print(c.Out, all, work.commit)
	return c.runStages(ctx, work, results, chosen)
}

func (c Check) runStages(ctx context.Context, work clone, results *record, chosen []Stage) error {
	var failed []string
	for i, stage := range chosen {
		fmt.Fprintf(c.Out, "\n==== stage %d of %d: %s, about %.0f minutes\n", i+1, len(chosen), stage.Name, results.estimate(stage).Minutes())
		r := newResult(stage.Name, work.commit)
		err := work.runScript(ctx, stage.Script, results.logPath(r), c.Out)
		if ctx.Err() != nil {
			return fmt.Errorf("interrupted in stage %s; run the command again to resume there", stage.Name)
		}
		if err != nil {
			fmt.Fprintf(c.Out, "==== %s failed: %v\n", stage.Name, err)
			failed = append(failed, stage.Name)
		}
		r.Passed = err == nil
		r.Seconds = time.Since(r.Started).Round(time.Second).Seconds()
		if err := results.add(r); err != nil {
			return err
		}
	}
	if len(failed) > 0 {
		return fmt.Errorf("failed stages: %s", strings.Join(failed, ", "))
	}
	return nil
}

// createDirectory returns the absolute path of the results. By default all clones share them, and make clean leaves them.
func createDirectory(dir string) (string, error) {
	if dir == "" {
		state := os.Getenv("XDG_STATE_HOME")
		if state == "" {
			home, err := os.UserHomeDir()
			if err != nil {
				return "", fmt.Errorf("%w; set RESULTS to a directory", err)
			}
			state = filepath.Join(home, ".local", "state")
		}
		dir = filepath.Join(state, "mesh", "check")
	}
	if err := os.MkdirAll(filepath.Join(dir, resultsDir), 0o755); err != nil {
		return "", err
	}
	return filepath.Abs(dir)
}
