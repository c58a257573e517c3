package check

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// clone is the checkout in which stages run.
type clone struct {
	dir, shared string
	commit      string
	commitCount int
}

// prepareClone checks out the repository's head under dir. Of an earlier check, it retains only caches.
func prepareClone(ctx context.Context, repository, dir string, out io.Writer) (clone, error) {
	repository, err := git(ctx, repository, "rev-parse", "--show-toplevel")
	if err != nil {
		return clone{}, fmt.Errorf("the check needs a git clone, because it records commits: %w", err)
	}
	commit, err := git(ctx, repository, "rev-parse", "HEAD")
	if err != nil {
		return clone{}, err
	}
	changes, err := git(ctx, repository, "status", "--porcelain")
	if err != nil {
		return clone{}, err
	}
	if changes != "" {
		fmt.Fprintf(out, "warning: the check is of commit %.8s, without your uncommitted changes\n", commit)
	}
	// The names are unlikely to be a user's, because both directories are overwritten.
	c := clone{dir: filepath.Join(dir, ".clone"), shared: filepath.Join(dir, ".shared", commit), commit: commit}
	for _, args := range [][]string{
		{"init", "--quiet", c.dir},
		{"-C", c.dir, "fetch", "--quiet", "--update-shallow", "--tags", "--force", repository, commit},
		{"-C", c.dir, "checkout", "--quiet", "--force", "--detach", commit},
		{"-C", c.dir, "clean", "-qfdx", "--exclude=/.cache", "--exclude=/.mesh"}, // only make clean can remove an engine or a trial
	} {
		if _, err := git(ctx, dir, args...); err != nil {
			return clone{}, err
		}
	}
	count, err := git(ctx, c.dir, "rev-list", "--count", "HEAD")
	if err != nil {
		return clone{}, err
	}
	if c.commitCount, err = strconv.Atoi(count); err != nil {
		return clone{}, err
	}
	return c, c.createSharedDirectory()
}

// createSharedDirectory replaces the shared files of another commit.
func (c clone) createSharedDirectory() error {
	if _, err := os.Stat(c.shared); err == nil {
		return nil
	}
	if err := os.RemoveAll(filepath.Dir(c.shared)); err != nil {
		return err
	}
	return os.MkdirAll(c.shared, 0o755)
}

func git(ctx context.Context, dir string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, "git", args...)
	var stderr strings.Builder
	cmd.Dir = dir
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s", cmd, err, strings.TrimSpace(stderr.String()))
	}
	return strings.TrimSpace(string(out)), nil
}

// narrowing lists the variables with which a stage could pass without running all of its tests on this commit.
var narrowing = []string{"MAKEFLAGS", "PACKAGES", "TIER", "GROUP", "ONLY", "MESH_HISTORY", "MESH_TEST_LAB", "MESH_TEST_RELEASE"}

// runScript runs a stage's script, and writes its output to out and to a log.
func (c clone) runScript(ctx context.Context, script, logPath string, out io.Writer) error {
	log, err := os.Create(logPath)
	if err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, "bash", "-ec", script)
	cmd.Dir = c.dir
	cmd.Env = slices.DeleteFunc(cmd.Environ(), func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		return slices.Contains(narrowing, name)
	})
	cmd.Env = append(cmd.Env, "SKIPS=expected", "SHARED="+c.shared, "LOG="+logPath)
	cmd.Stdout = io.MultiWriter(log, out)
	cmd.Stderr = cmd.Stdout
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGTERM) }
	cmd.WaitDelay = 2 * time.Minute // for the stage to stop its servers
	return errors.Join(cmd.Run(), log.Close())
}
