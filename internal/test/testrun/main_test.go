package main

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

// In these tests, go test starts this test binary as its wrapper instead of testrun.
func TestMain(m *testing.M) {
	if len(os.Args) > 2 && os.Args[1] == measureArgument {
		main()
	}
	testenv.Run(m)
}

// Each case runs the real `go test` command on a Go module that contains one test file.
func TestRunReportsOutcome(t *testing.T) {
	t.Parallel()
	const pass = `func TestA(t *testing.T) {}` + "\n"
	const skip = `func TestB(t *testing.T) { t.Log("first"); t.Skip("requires root") }`
	for name, c := range map[string]struct {
		source, imports, skips string
		flags, want            []string
	}{
		"accepted skip": {source: pass + skip, want: []string{"Skipped (1): requires root\n  . TestB", "PASS: 1 passed, 0 failed, 1 skipped"}},
		"rejected skip": {source: skip, skips: "none", want: []string{"Unexpectedly skipped (1): requires root", "FAIL: 0 passed, 0 failed, 1 skipped"}},
		"failure": {
			source: pass + `func TestB(t *testing.T) { t.Run("sub", func(t *testing.T) { t.Error("got 1, want 2") }) }`,
			flags:  []string{"-tags", "extra"},
			want:   []string{"got 1, want 2", "PACKAGES=. scripts/test -tags extra -run '^TestB$'", "FAIL: 1 passed, 2 failed"},
		},
		"timeout": {
			source: `func TestB(t *testing.T) { select {} }`, flags: []string{"-timeout=1s"},
			want: []string{"test timed out", "-run '^TestB$'", "FAIL: 0 passed, 1 failed"},
		},
		"failure after the tests": {source: pass + `func TestMain(m *testing.M) { m.Run(); panic("leak") }`,
			want: []string{"panic: leak", "FAIL: 1 passed, 1 failed"}},
		"killed": {source: `func TestB(t *testing.T) { exec.Command("sh", "-c", "kill -9 $PPID").Run(); select {} }`, imports: `"os/exec"`,
			want: []string{"signal: killed", "FAIL: 0 passed, 1 failed"}},
		"compile error": {source: pass + `var _ = missing`, want: []string{"undefined: missing", "FAIL: 0 passed, 1 failed"}},
		"no match":      {source: pass, flags: []string{"-run", "Typo"}, want: []string{"no tests ran", "FAIL: 0 passed"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := writeModule(t, c.imports, c.source)
			o := options{dir: dir, packages: "./...", tier: "all", skips: cmp.Or(c.skips, "any"), log: filepath.Join(dir, "log"), goFlags: c.flags}
			var out strings.Builder
			err := runTestStages(t.Context(), o, &out)
			if wantErr := strings.HasPrefix(c.want[len(c.want)-1], "FAIL"); (err != nil) != wantErr {
				t.Errorf("err = %v, want an error: %t", err, wantErr)
			}
			for _, want := range c.want {
				if !strings.Contains(out.String(), want) {
					t.Errorf("output lacks %q:\n%s", want, &out)
				}
			}
			if log, err := os.ReadFile(o.log); !strings.Contains(string(log), `"Action":"start"`) {
				t.Errorf("log = %q, %v; want go test events", log, err)
			}
		})
	}
}

// writeModule creates a Go module with one test file, and returns its directory.
func writeModule(t *testing.T, imports, source string) string {
	t.Helper()
	dir := t.TempDir()
	for file, text := range map[string]string{"go.mod": "module " + module, "a_test.go": "package a\nimport (\"testing\"\n" + imports + ")\n" + source} {
		if err := os.WriteFile(filepath.Join(dir, file), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func TestRaceReportOfProgramFailsTheRun(t *testing.T) {
	t.Parallel()
	races := t.TempDir()
	dir := writeModule(t, `"os"`, fmt.Sprintf(`func TestA(t *testing.T) { os.WriteFile(%q, []byte("WARNING: DATA RACE\n"), 0o600) }`, races+"/report.1"))
	var out strings.Builder
	err := runTestStages(t.Context(), options{dir: dir, packages: ".", tier: "all", skips: "none", log: os.DevNull, races: races}, &out)
	if err == nil || !strings.Contains(out.String(), "WARNING: DATA RACE") {
		t.Errorf("err = %v, want a failure that shows the report:\n%s", err, &out)
	}
}

func TestReportShowsCPUTimeOfPackage(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	r := newReport(&out, false)
	fmt.Fprintf(r, `{"Action":"output","Package":"p","Output":%q}`+"\n", fmt.Sprintf(cpuLine, 12.5))
	fmt.Fprintln(r, `{"Action":"pass","Package":"p","Elapsed":20}`)
	if want := "20.0s   12.5s CPU  p"; !strings.Contains(out.String(), want) {
		t.Errorf("output = %q, want it to contain %q", &out, want)
	}
}

func TestTierSelectsEachPackageOnce(t *testing.T) {
	t.Parallel()
	packages := []string{"./schema", "./e2e/new", "./genesis", "./reconcile", "./e2e/lab"}
	for tier, want := range map[string][]string{
		"quick":    {"./genesis ./reconcile ./schema ./e2e/new"},
		"standard": {"./genesis ./reconcile ./schema ./e2e/new"},
		"all":      {"./reconcile ./schema", "./e2e/lab ./genesis ./e2e/new"},
		"typo":     nil,
	} {
		parts, err := findTier(tier, nil)
		var got []string
		for _, s := range planInvocations(parts, packages) {
			got = append(got, strings.Join(s.packages, " "))
		}
		if !slices.Equal(got, want) || (err != nil) != (want == nil) {
			t.Errorf("packages of tier %q = %q, %v; want %q", tier, got, err, want)
		}
	}
}

func TestExpectedSkipPolicyAcceptsOnlyListedReasons(t *testing.T) {
	t.Parallel()
	accept, err := skipPolicy("expected")
	if err != nil {
		t.Fatal(err)
	}
	for reason, want := range map[string]bool{expectedSkips[0] + ": detail": true, "requires root": false, "": false} {
		if got := accept(reason); got != want {
			t.Errorf("accept(%q) = %t, want %t", reason, got, want)
		}
	}
}
