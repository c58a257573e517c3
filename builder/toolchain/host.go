package toolchain

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/builder/compile"
	"github.com/mesh-control/mesh/builder/fault"
)

// Host compiles with the machine's own toolchain, in an environment of ours. A step without
// a network has none where the machine lets us take it away, which root always may.
type Host struct {
	Language string
	// Program is the path of go, node, cargo or python3 itself, as [Find] gives it; what else
	// belongs to the toolchain stands beside it.
	Program string
	// Caches are the directories kept between compilations, by the names of [compile.Caches].
	Caches map[string]string
	// Proxy is where dependencies are fetched from: a GOPROXY, a registry of npm or of
	// crates, an index of Python packages. "" is the language's default.
	Proxy    string
	Private  string // GOPRIVATE: modules to fetch from their repositories
	CABundle string // file of certificates for that; "" is the system's
	// Trusted lets code of the source run here, with all rights of this process: for one's
	// own source, in a builder started by hand.
	Trusted bool
}

// finders give, on standard output, the program that stands behind a name on PATH, which
// may be a script that chooses between versions.
var finders = map[string][]string{
	compile.Go:     {"go", "env", "GOROOT"},
	compile.Node:   {"node", "-p", "process.execPath"},
	compile.Rust:   {"rustc", "--print", "sysroot"},
	compile.Python: {"python3", "-c", "import sys; print(sys.executable)"},
}

// ErrNotInstalled is returned by [Find] on a machine without the language's toolchain.
var ErrNotInstalled = errors.New("is not installed here")

// Find gives the program of a language's toolchain on this machine, with the environment of
// whoever asks.
func Find(ctx context.Context, name string) (string, error) {
	ask := finders[name]
	found, err := exec.LookPath(ask[0])
	if err != nil {
		return "", fmt.Errorf("toolchain for %s %w", name, ErrNotInstalled)
	}
	out, err := exec.CommandContext(ctx, found, ask[1:]...).Output()
	if err != nil {
		return "", fmt.Errorf("run %s: %w", strings.Join(ask, " "), err)
	}
	at := strings.TrimSpace(string(out))
	switch name {
	case compile.Go:
		at = filepath.Join(at, "bin", "go")
	case compile.Rust:
		at = filepath.Join(at, "bin", "cargo")
	}
	if _, err := os.Stat(at); err != nil {
		return "", fmt.Errorf("toolchain for %s %w: %w", name, ErrNotInstalled, err)
	}
	return at, nil
}

func (h Host) path() string { return filepath.Dir(h.Program) + ":/usr/bin:/bin" }

// Version implements [Toolchain].
func (h Host) Version(ctx context.Context) (string, error) {
	asks, steady := compile.Asks(h.Language)
	// A home that cannot hold anything: go keeps counters in it, npm its logs.
	env := append([]string{"HOME=/dev/null", "PATH=" + h.path(), "GOCACHE=off", "npm_config_logs_max=0", "npm_config_cache=/dev/null"}, steady...)
	var lines []string
	for _, ask := range asks {
		cmd := exec.CommandContext(ctx, h.find(ask[0]), ask[1:]...)
		cmd.Env, cmd.Dir = env, "/"
		out, err := cmd.Output()
		if err != nil {
			return "", fmt.Errorf("run %s: %w", strings.Join(ask, " "), err)
		}
		lines = append(lines, strings.TrimSpace(string(out)))
	}
	return compile.Version(h.Language, lines)
}

// find gives the path of one of the toolchain's programs: beside the main one, else the
// system's.
func (h Host) find(program string) string {
	for _, dir := range filepath.SplitList(h.path()) {
		at := filepath.Join(dir, program)
		if info, err := os.Stat(at); err == nil && info.Mode().IsRegular() && info.Mode()&0o111 != 0 {
			return at
		}
	}
	return filepath.Join(filepath.Dir(h.Program), program) // whose absence is then told
}

// Compile implements [Toolchain].
func (h Host) Compile(ctx context.Context, c Compilation) (compile.Product, error) {
	at := compile.Place{
		Src: filepath.Join(c.Scratch, "src"), Out: filepath.Join(c.Scratch, "out"),
		Home: filepath.Join(c.Scratch, "home"), Tmp: filepath.Join(c.Scratch, "tmp"),
		Cache: func(name string) string { return h.Caches[name] }, Proxy: h.Proxy, Private: h.Private, Certificates: h.CABundle,
	}
	j, err := c.plan(h.Language, at)
	if err != nil {
		return compile.Product{}, err
	}
	if len(j.Steps) == 0 {
		return j.Finish(c.Source)
	}
	if j.RunsCode != "" && !h.Trusted {
		return compile.Product{}, fault.Refused(compile.ReasonUntrusted, "start the builder with --toolchain container, or build by hand what you trust",
			"compiling this bundle runs code of its own on the builder's machine: %s", j.RunsCode)
	}
	if err := h.lay(j.Source, at); err != nil {
		return compile.Product{}, err
	}
	for _, s := range j.Steps {
		p := process{
			program: h.find(s.Args[0]), args: s.Args, dir: s.Directory(at), network: s.Network,
			env: append([]string{"HOME=" + at.Home, "TMPDIR=" + at.Tmp, "PATH=" + h.path()}, s.Env...),
		}
		if err := p.run(ctx, c.Log); err != nil {
			return compile.Product{}, stepFailed(s, err)
		}
	}
	entries, err := walk(j.Collect)
	if err != nil {
		return compile.Product{}, err
	}
	return j.Finish(entries)
}

// lay writes the source and makes the directories of a compilation.
func (h Host) lay(source []archive.Entry, at compile.Place) error {
	if err := writeOut(source, at.Src); err != nil {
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

// stepFailed is the error of a step that ran and failed; any other is nobody's source's.
func stepFailed(s compile.Step, err error) error {
	var exit *exitError
	if errors.As(err, &exit) {
		return fault.Failed(compile.ReasonCompile, "the log has what "+s.Args[0]+" said", "%s: %w", s.What, err)
	}
	var rule *archive.Refused
	if errors.As(err, &rule) || errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	return fmt.Errorf("%s: %w", s.What, err)
}

// exitError says that a command ended with a status that is not zero.
type exitError struct {
	program string
	status  int64
	said    string // the line that tells why, where there was one
}

func (e *exitError) Error() string {
	if e.status == 137 {
		return fmt.Sprintf("%s was killed, as where memory is short", e.program)
	}
	if e.said != "" {
		return fmt.Sprintf("%s ended with status %d: %s", e.program, e.status, e.said)
	}
	return fmt.Sprintf("%s ended with status %d", e.program, e.status)
}
