package testenv

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
)

// Program compiles the main package in dir, which may belong to another Go module, and returns the path of
// the static executable. All tests in this process share the file and must not change it.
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
	relative, err := filepath.Rel(checkout, dir)
	if err != nil || !filepath.IsLocal(relative) {
		return goBuild(dir, filepath.Join(outDir, filepath.Base(dir)))
	}
	cache := filepath.Join(checkout, ".cache", "test-programs", relative)
	locked, err := lockDirectory(cache)
	if err != nil { // the cache directory is unusable, for example in a read-only checkout
		return goBuild(dir, filepath.Join(outDir, filepath.Base(dir)))
	}
	defer locked.Close()
	cached := filepath.Join(cache, "program")
	if err := goBuild(dir, cached); err != nil {
		return err
	}
	// Copy the binary in a separate process, using install(1). If this process opened the file for writing, a
	// child started by a parallel test could inherit the open file. Running the binary would then fail with
	// "text file busy".
	return runCommand(exec.Command("install", cached, filepath.Join(outDir, filepath.Base(dir))))
}

func goBuild(dir, program string) error {
	build := exec.Command("go", "build", "-trimpath", "-buildvcs=false", "-ldflags=-s -w", "-o", program, ".")
	build.Dir = dir
	build.Env = append(build.Environ(), "CGO_ENABLED=0", "GOWORK=off")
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

func findCheckoutRoot() string {
	dir, _ := os.Getwd()
	for ; len(dir) > 1; dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "internal", "test", "testenv")); err == nil {
			return dir
		}
	}
	return ""
}
