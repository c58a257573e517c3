package testenv

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
)

// RaceReports returns the directory in which the programs that tests start leave their race reports. A supervised
// program's output and exit code do not reach the test, so testrun checks this directory after the tests.
func RaceReports() string { return filepath.Join(checkout, ".cache", "race-reports") }

// raceSetup is added to a program's main package. The race detector reads its options only from the environment,
// which hosts and engines replace, so the program restarts itself with them. In a container that cannot reach the
// directory, it crashes at the first race instead.
const raceSetup = `package main

import (
	"os"
	"syscall"
)

func init() {
	const reports = %q
	options := "atexit_sleep_ms=0 log_path=" + reports + "/report"
	if syscall.Access(reports, 2) != nil { // 2 is W_OK
		options = "atexit_sleep_ms=0 halt_on_error=1"
	}
	if self, err := os.Executable(); err == nil && os.Getenv("GORACE") != options && os.Setenv("GORACE", options) == nil {
		_ = syscall.Exec(self, os.Args, os.Environ())
	}
}
`

// wantsRaceDetector reports whether the program in dir is part of Mesh, and the tests run under the race detector.
func wantsRaceDetector(dir string) bool {
	relative, isOurs := relativeToCheckout(dir)
	return HasRaceDetector() && isOurs && !strings.Contains(relative, "testdata")
}

// HasRaceDetector reports whether the tests run under the race detector.
func HasRaceDetector() bool {
	info, ok := debug.ReadBuildInfo()
	return ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
}

// raceBuildFlags returns the flags of go build for a static program with the race detector, which can run in an
// empty container. It writes two files to scratchDir.
func raceBuildFlags(dir, scratchDir string) ([]string, error) {
	source, overlayFile := filepath.Join(scratchDir, "race_setup"), filepath.Join(scratchDir, "overlay.json")
	if err := os.WriteFile(source, fmt.Appendf(nil, raceSetup, RaceReports()), 0o600); err != nil {
		return nil, err
	}
	overlay, err := json.Marshal(map[string]map[string]string{"Replace": {filepath.Join(dir, "race_setup.go"): source}})
	if err != nil {
		return nil, err
	}
	// A static program crashes in glibc's name services, so it must use Go's.
	flags := []string{"-race", "-tags=osusergo,netgo", "-overlay=" + overlayFile, "-ldflags=-s -w -linkmode=external -extldflags=-static"}
	return flags, os.WriteFile(overlayFile, overlay, 0o600)
}
