// Package restic runs the restic that Mesh's packages contain. A machine without those uses its own, of version 0.14 or later.
package restic

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/protocol/pressure"
)

// Causes of failure that have their own remedy.
var (
	ErrNotInstalled  = errors.New("restic is not installed on this machine")
	ErrNoRepository  = errors.New("there is no repository")
	ErrNoAccess      = errors.New("no access to the repository")
	ErrWrongPassword = errors.New("wrong key: the repository was created with another one")
	ErrFull          = errors.New("no space left")
	ErrUnreadable    = errors.New("a snapshot is unreadable")
	ErrStalled       = errors.New("no data was transferred")
	errLocked        = errors.New("the repository is locked")
)

// Repository is a restic repository. Its secrets reach restic through the environment.
type Repository struct {
	Location string // in restic's syntax
	Password string
	Env      []string // such as S3 credentials
	CA       string   // PEM; empty for the public CAs
	CacheDir string   // empty for no cache
	// Probe, if not nil, reads the repository's config before each call, and returns [ErrNoRepository], [ErrNoAccess] or
	// another error if it cannot. Restic 0.14 reports every such failure as a missing repository, and later ones retry for 15 minutes.
	Probe func(context.Context) error
	// OnRetry, if not nil, receives restic's warning whenever it repeats a request.
	OnRetry func(warning string)
	// Background runs restic at a low priority for the CPU and the disk.
	Background bool
}

// Ensure creates the repository if it does not exist, and otherwise checks the password.
func (r Repository) Ensure(ctx context.Context) error {
	err := r.run(ctx, call{args: []string{"cat", "config", "--no-lock"}, failFast: true})
	if errors.Is(err, ErrNoRepository) {
		return r.run(ctx, call{args: []string{"init"}})
	}
	return err
}

// Restore writes a snapshot's files to dir, and verifies their content.
func (r Repository) Restore(ctx context.Context, snapshot, dir string) error {
	return r.run(ctx, call{args: []string{"restore", "--no-lock", "--verify", "--target", dir, "--", snapshot}})
}

// Dump writes one file of a snapshot to w.
func (r Repository) Dump(ctx context.Context, snapshot, name string, w io.Writer) error {
	return r.run(ctx, call{args: []string{"dump", "--no-lock", "--", snapshot, "/" + name}, stdout: w, mayIdle: !r.Background})
}

// Check verifies the repository's structure, and reads a random part of its data.
func (r Repository) Check(ctx context.Context, percent int) error {
	return r.run(ctx, call{args: []string{"check", "--no-lock", fmt.Sprintf("--read-data-subset=%d%%", percent)}})
}

// Forget deletes snapshots, and then all data that no snapshot uses.
func (r Repository) Forget(ctx context.Context, snapshots []string) error {
	program, err := findProgram()
	if err != nil {
		return err
	}
	// Since 0.19, restic also rewrites packs of a few megabytes, which restore points share. This size was the limit before.
	var options []string
	if minor, known := minorVersion(ctx, program); known && minor >= 19 {
		options = []string{"--repack-smaller-than=640k"}
	}
	args := append([]string{"prune"}, options...)
	if len(snapshots) > 0 {
		args = slices.Concat([]string{"forget", "--prune"}, options, []string{"--"}, snapshots)
	}
	return r.retryUnlocked(ctx, func() error { return r.run(ctx, call{args: args}) })
}

// retryUnlocked calls attempt again if it finds a lock, after removing those of dead processes.
func (r Repository) retryUnlocked(ctx context.Context, attempt func() error) error {
	if err := attempt(); !errors.Is(err, errLocked) {
		return err
	}
	if err := r.run(ctx, call{args: []string{"unlock"}}); err != nil {
		return err
	}
	return attempt()
}

// call is one invocation of restic.
type call struct {
	args   []string
	dir    string
	stdin  *os.File
	stdout io.Writer
	// onError, if not nil, receives each line of standard error, and returns whether the line reports a problem.
	onError func(line string) bool
	// failFast makes any failure of the probe final. Without it, restic can outlast an outage, and save the work done so far.
	failFast bool
	// mayIdle is set if the reader of the output may pause for longer than [stallTimeout].
	mayIdle bool
}

func (r Repository) run(ctx context.Context, c call) error {
	program, err := findProgram()
	if err != nil {
		return err
	}
	if r.Probe != nil {
		if err := r.Probe(ctx); errors.Is(err, ErrNoAccess) || (err != nil && c.failFast) {
			return err
		}
	}
	options := []string{"--no-cache"}
	if r.CacheDir != "" {
		options = []string{"--cache-dir", r.CacheDir, "--cleanup-cache"}
	}
	if r.CA != "" {
		name, err := writeTemporaryFile(r.CA)
		if err != nil {
			return fmt.Errorf("store the CA for restic: %w", err)
		}
		defer os.Remove(name)
		options = append(options, "--cacert", name)
	}
	problems := problemLog{filter: c.onError, onRetry: r.OnRetry}
	stderr := &lineWriter{onLine: problems.add}
	ctx, interrupt := context.WithCancelCause(ctx)
	defer interrupt(nil)
	cmd := r.command(ctx, program, append(options, c.args...))
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = c.dir, r.environment(), c.stdout, stderr
	if c.stdin != nil {
		cmd.Stdin = c.stdin
	}
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start restic: %w", cmp.Or(context.Cause(ctx), err))
	}
	pressure.KillFirst(cmd.Process.Pid)
	if !c.mayIdle {
		go interruptIfStalled(ctx, cmd.Process.Pid, interrupt)
	}
	err = cmd.Wait()
	stderr.flush()
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil && problems.lastRetry != "":
		return fmt.Errorf("restic %s was interrupted: %w; its last warning was: %s", c.args[0], context.Cause(ctx), problems.lastRetry)
	case ctx.Err() != nil:
		return fmt.Errorf("restic %s was interrupted: %w", c.args[0], context.Cause(ctx))
	}
	err = problems.explain(c.args[0], err)
	if isUnexplainedExit(err) {
		return blameOldVersion(ctx, program, err)
	}
	return err
}

// environment omits this process's RESTIC_ and AWS_ variables, which could select another repository or account.
func (r Repository) environment() []string {
	var env []string
	for _, variable := range os.Environ() {
		if !strings.HasPrefix(variable, "RESTIC_") && !strings.HasPrefix(variable, "AWS_") {
			env = append(env, variable)
		}
	}
	// With --json, restic would otherwise print its progress 60 times a second.
	env = append(env, "RESTIC_REPOSITORY="+r.Location, "RESTIC_PASSWORD="+r.Password, "RESTIC_PROGRESS_FPS=0.1")
	return append(env, r.Env...)
}

func writeTemporaryFile(content string) (string, error) {
	file, err := os.CreateTemp("", "mesh-restic-")
	if err != nil {
		return "", err
	}
	_, err = file.WriteString(content)
	return file.Name(), errors.Join(err, file.Close())
}
