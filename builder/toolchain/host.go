package toolchain

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/builder/compile"
	"github.com/mesh-control/mesh/builder/fault"
)

// Host is a [Toolchain] installed directly on the builder's machine. It is unrelated to mesh-host.
//
// It compiles with fixed environment variables. Steps that must be offline run in an empty network namespace.
// A builder that is not root may be unable to create one, and then runs them without it.
type Host struct {
	Language string
	// Program is the path of go, node, cargo or python3, as returned by [Find]. The toolchain's other
	// programs are expected in the same directory.
	Program string
	// Caches maps each name in [compile.Caches] to a directory that persists between compilations.
	Caches map[string]string
	// Proxy is the package mirror: a GOPROXY, an npm or crates registry, or a Python package index. If it is
	// empty, the language's default is used.
	Proxy    string
	Private  string // GOPRIVATE: modules to fetch from their repositories
	CABundle string // CA bundle file for downloads; "" uses the system's
	// Trusted allows project code to run with this process's permissions. It is for users who build their own
	// code from the command line.
	Trusted bool
	// Env holds further variables for each step, as NAME=value. They must not affect the output.
	Env []string
}

// locateCommands holds, by language, a command that prints where the toolchain is installed. Searching PATH
// is not enough, because it may find only a version manager's shim.
var locateCommands = map[string][]string{
	compile.Go:     {"go", "env", "GOROOT"},
	compile.Node:   {"node", "-p", "process.execPath"},
	compile.Rust:   {"rustc", "--print", "sysroot"},
	compile.Python: {"python3", "-c", "import sys; print(sys.executable)"},
}

// ErrNotInstalled is returned by [Find] on a machine without the language's toolchain.
var ErrNotInstalled = errors.New("is not installed")

// Find returns the path of a locally installed toolchain's main program, using this process's environment.
func Find(ctx context.Context, name string) (string, error) {
	command := locateCommands[name]
	found, err := exec.LookPath(command[0])
	if err != nil {
		return "", fmt.Errorf("toolchain for %s %w", name, ErrNotInstalled)
	}
	out, err := exec.CommandContext(ctx, found, command[1:]...).Output()
	if err != nil {
		return "", fmt.Errorf("run %s: %w", strings.Join(command, " "), err)
	}
	program := strings.TrimSpace(string(out))
	switch name {
	case compile.Go:
		program = filepath.Join(program, "bin", "go")
	case compile.Rust:
		program = filepath.Join(program, "bin", "cargo")
	}
	if _, err := os.Stat(program); err != nil {
		return "", fmt.Errorf("toolchain for %s %w: %w", name, ErrNotInstalled, err)
	}
	return program, nil
}

func (h Host) pathEnvValue() string { return filepath.Dir(h.Program) + ":/usr/bin:/bin" }

// Version implements [Toolchain].
func (h Host) Version(ctx context.Context) (string, error) {
	commands, versionEnv := compile.Asks(h.Language)
	// An unwritable home keeps go from writing telemetry and npm from writing logs.
	env := append([]string{"HOME=/dev/null", "PATH=" + h.pathEnvValue(), "GOCACHE=off", "npm_config_logs_max=0", "npm_config_cache=/dev/null"}, versionEnv...)
	var lines []string
	for _, command := range commands {
		cmd := exec.CommandContext(ctx, h.findProgram(command[0]), command[1:]...)
		cmd.Env, cmd.Dir = env, "/"
		out, err := cmd.Output()
		if err != nil {
			return "", fmt.Errorf("run %s: %w", strings.Join(command, " "), err)
		}
		lines = append(lines, strings.TrimSpace(string(out)))
	}
	return compile.Version(h.Language, lines)
}

// findProgram looks for a program in the toolchain's directory, then in the system directories.
func (h Host) findProgram(program string) string {
	for _, dir := range filepath.SplitList(h.pathEnvValue()) {
		candidate := filepath.Join(dir, program)
		if info, err := os.Stat(candidate); err == nil && info.Mode().IsRegular() && info.Mode()&0o111 != 0 {
			return candidate
		}
	}
	return filepath.Join(filepath.Dir(h.Program), program) // not found; the caller gets an error when it runs this path
}

// Compile implements [Toolchain].
func (h Host) Compile(ctx context.Context, c Compilation) (compile.Product, error) {
	at := compile.Place{
		Src: filepath.Join(c.Scratch, "src"), Out: filepath.Join(c.Scratch, "out"),
		Home: filepath.Join(c.Scratch, "home"), Tmp: filepath.Join(c.Scratch, "tmp"),
		Cache: func(name string) string { return h.Caches[name] }, Proxy: h.Proxy, Private: h.Private, Certificates: h.CABundle,
		Trusted: h.Trusted,
	}
	j, err := c.planWithoutBuildKit(h.Language, at)
	if err != nil {
		return compile.Product{}, err
	}
	if len(j.Steps) == 0 {
		return j.Finish(c.Source)
	}
	if j.RunsCode != "" && !h.Trusted {
		return compile.Product{}, fault.Refused(compile.ReasonUntrusted,
			"start the builder with --toolchain container, or build trusted code with mesh-builder build",
			"compiling this bundle would run project code directly on the builder's machine: %s", j.RunsCode)
	}
	if err := h.prepareBuildDirectories(j.Source, at); err != nil {
		return compile.Product{}, err
	}
	for _, s := range j.Steps {
		p := process{
			program: h.findProgram(s.Args[0]), args: s.Args, dir: s.Directory(at), network: s.Network,
			env: slices.Concat([]string{"HOME=" + at.Home, "TMPDIR=" + at.Tmp, "PATH=" + h.pathEnvValue()}, h.Env, s.Env),
		}
		if err := p.run(ctx, c.Log); err != nil {
			return compile.Product{}, wrapStepError(s, err)
		}
	}
	entries, err := listFiles(j.Collect)
	if err != nil {
		return compile.Product{}, err
	}
	return j.Finish(entries)
}

// prepareBuildDirectories writes the source files to at.Src and creates the output, home, temporary and cache
// directories.
func (h Host) prepareBuildDirectories(source []archive.Entry, at compile.Place) error {
	if err := writeEntries(source, at.Src); err != nil {
		return err
	}
	dirs := []string{at.Out, at.Home, at.Tmp}
	for _, name := range compile.Caches(h.Language) {
		dirs = append(dirs, h.Caches[name])
	}
	for _, dir := range dirs {
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return err
		}
	}
	return nil
}

// wrapStepError adds the compile step's description to an error, and classifies a non-zero exit status as
// [compile.ReasonCompile]. Archive and context errors are returned unchanged.
func wrapStepError(s compile.Step, err error) error {
	if _, ok := errors.AsType[*exitError](err); ok {
		return fault.Failed(compile.ReasonCompile, "see the output of "+s.Args[0]+" in the build log", "%s: %w", s.What, err)
	}
	var refused *archive.Refused
	if errors.As(err, &refused) || errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	return fmt.Errorf("%s: %w", s.What, err)
}

// exitError reports a non-zero exit status.
type exitError struct {
	program string
	status  int64
	summary string // the most relevant line of output, if any
}

func (e *exitError) Error() string {
	if e.status == signalExitBase+int64(syscall.SIGKILL) {
		return fmt.Sprintf("%s was killed, probably because it ran out of memory", e.program)
	}
	if e.summary != "" {
		return fmt.Sprintf("%s exited with status %d: %s", e.program, e.status, e.summary)
	}
	return fmt.Sprintf("%s exited with status %d", e.program, e.status)
}
