package testenv

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"testing"

	"github.com/mesh-control/mesh/internal/build/goflags"
)

// Program compiles the main package in dir, which may belong to another Go module, and returns the path of
// the static executable. All tests in this process share the file and must not change it. Under the race
// detector, Mesh's own programs are built with it too.
func Program(t testing.TB, dir string) string {
	t.Helper()
	absolute, err := filepath.Abs(dir)
	must(t, err)
	build, _ := servers.programs.LoadOrStore(absolute, sync.OnceValues(func() (string, error) {
		outDir, err := servers.tempDir("program")
		if err != nil {
			return "", err
		}
		return filepath.Join(outDir, filepath.Base(absolute)), InstallPrograms(outDir, absolute)
	}))
	program, err := build.(func() (string, error))()
	if err != nil {
		t.Fatalf("testenv: %v", err)
	}
	return program
}

// InstallPrograms builds the main packages in dirs and copies the executables into outDir.
//
// Go's build cache does not store linked executables, so this checkout's programs are cached in
// .cache/test-programs, shared by all test binaries. `go build` relinks only the programs that are out of
// date.
func InstallPrograms(outDir string, dirs ...string) error {
	if err := os.MkdirAll(outDir, 0o755); err != nil {
		return err
	}
	for _, dir := range dirs {
		if err := buildProgramInto(outDir, dir); err != nil {
			return fmt.Errorf("build Go package %s: %w", dir, err)
		}
	}
	return nil
}

func buildProgramInto(outDir, dir string) error {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return err
	}
	relative, isOurs := relativeToCheckout(dir)
	if !isOurs {
		return goBuild(dir, filepath.Join(outDir, filepath.Base(dir)))
	}
	cache := filepath.Join(checkout, ".cache", "test-programs", relative)
	locked, err := lockDirectory(cache)
	if err != nil { // the cache directory is unusable, for example in a read-only checkout
		return goBuild(dir, filepath.Join(outDir, filepath.Base(dir)))
	}
	defer locked.Close()
	cached := filepath.Join(cache, "program")
	if wantsRaceDetector(dir) {
		cached += "-race"
	}
	if err := goBuild(dir, cached); err != nil {
		return err
	}
	// Copy the binary in a separate process, using install(1). If this process opened the file for writing, a
	// child started by a parallel test could inherit the open file. Running the binary would then fail with
	// "text file busy".
	return runCommand(exec.Command("install", cached, filepath.Join(outDir, filepath.Base(dir))))
}

func goBuild(dir, program string) error {
	flags, cgo := []string{"-ldflags=-s -w"}, "CGO_ENABLED=0"
	if wantsRaceDetector(dir) {
		scratchDir, err := servers.tempDir("race")
		if err != nil {
			return err
		}
		if flags, err = raceBuildFlags(dir, scratchDir); err != nil {
			return err
		}
		cgo = "CGO_ENABLED=1"
	}
	build := exec.Command("go", slices.Concat([]string{"build", goflags.TrimPath, goflags.NoDWARF, "-buildvcs=false"}, flags, []string{"-o", program, "."})...)
	build.Dir = dir
	build.Env = append(build.Environ(), cgo, "GOWORK=off")
	build.Env = append(build.Env, goflags.RareGC()...)
	return runCommand(build)
}

func runCommand(cmd *exec.Cmd) error {
	if output, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%w\n%s", err, output)
	}
	return nil
}

// lockDirectory creates dir and waits for an exclusive lock on it. Closing the file unlocks it.
func lockDirectory(dir string) (*os.File, error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	file, err := os.Create(filepath.Join(dir, ".lock"))
	if err != nil {
		return nil, err
	}
	if err := syscall.Flock(int(file.Fd()), syscall.LOCK_EX); err != nil {
		file.Close()
		return nil, err
	}
	return file, nil
}

// checkout is the root of the repository, or "" outside it. It is found at start-up, before a
// test can change the working directory.
var checkout = findCheckoutRoot()

// relativeToCheckout returns the path of dir within the checkout, and whether it is there.
func relativeToCheckout(dir string) (string, bool) {
	relative, err := filepath.Rel(checkout, dir)
	return relative, err == nil && filepath.IsLocal(relative)
}

func findCheckoutRoot() string {
	dir, _ := os.Getwd()
	for ; len(dir) > 1; dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "internal", "test", "testenv")); err == nil {
			return dir
		}
	}
	return ""
}
