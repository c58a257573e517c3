package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// The real go test command interprets the patterns here.
func TestEachTestRunsInExactlyOneTierOrGroup(t *testing.T) {
	t.Parallel()
	dir := writeModule(t, "", `
func ran(t *testing.T) { println("ran", t.Name()) }
func engines(t *testing.T) { t.Run("docker", ran); t.Run("podman", ran) }
func TestPlain(t *testing.T) { ran(t) }
func TestLongOne(t *testing.T) { ran(t) }
func TestLongerIsNotLong(t *testing.T) { ran(t) }
func TestSoakOne(t *testing.T) { ran(t) }
func TestBoth(t *testing.T) { engines(t) }
func TestOnEachEngine(t *testing.T) { engines(t) }
func TestNestedOnEachEngine(t *testing.T) { t.Run("a", engines) }
func TestLongOnEachEngine(t *testing.T) { engines(t) }`)
	for _, c := range []struct{ tier, groups, want string }{
		{"standard", "", "TestPlain TestLongerIsNotLong TestBoth/docker TestBoth/podman TestOnEachEngine/docker TestNestedOnEachEngine/a/docker"},
		{"long", "podman", "TestOnEachEngine/podman TestNestedOnEachEngine/a/podman"},
		{"long", "stress", "TestSoakOne"},
		{"long", "slow", "TestLongOne TestLongOnEachEngine/docker TestLongOnEachEngine/podman"},
	} {
		var out strings.Builder
		o := options{dir: dir, packages: "./...", tier: c.tier, groups: c.groups, skips: "none", log: os.DevNull, goFlags: []string{"-v"}}
		if err := runTestStages(t.Context(), o, &out); err != nil {
			t.Fatalf("%s %s: %v\n%s", c.tier, c.groups, err, &out)
		}
		var ran []string
		for _, match := range regexp.MustCompile(`(?m)^ran (\S+)`).FindAllStringSubmatch(out.String(), -1) {
			ran = append(ran, match[1])
		}
		if got := strings.Join(ran, " "); got != c.want {
			t.Errorf("%s %s ran %s, want %s", c.tier, c.groups, got, c.want)
		}
	}
}

// A long test in an e2e package without a group would never run.
func TestEveryLongEndToEndTestHasAGroup(t *testing.T) {
	t.Parallel()
	files, _ := filepath.Glob("../../../e2e/*/*_test.go")
	if len(files) == 0 {
		t.Fatal("found no e2e tests")
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		dir := "./e2e/" + filepath.Base(filepath.Dir(file))
		if regexp.MustCompile(`(?m)^func Test(Long[A-Z]|Soak)`).Match(text) && !slices.Contains(longPackages, dir) {
			t.Errorf("no group runs the long tests of %s", file)
		}
	}
}

func TestPlanLongStagesRejectsUnknownGroup(t *testing.T) {
	t.Parallel()
	if _, err := planLongStages([]string{"lab", "typo"}, []string{"./e2e/lab"}); err == nil || !strings.Contains(err.Error(), `"typo": use lab, `) {
		t.Errorf("err = %v, want the unknown group and the known ones", err)
	}
}

func TestChooseLongGroupRotatesThroughCandidates(t *testing.T) {
	t.Parallel()
	chosen := func(changed ...string) []string {
		var names []string
		for turn := range longGroups {
			names = append(names, chooseLongGroup(changed, turn))
		}
		return slices.Compact(slices.Sorted(slices.Values(names)))
	}
	if got, want := chosen("README.md", "genesis/install.go", "internal/engineread/a.go"), []string{"install", "podman"}; !slices.Equal(got, want) {
		t.Errorf("groups = %v, want %v", got, want)
	}
	if got := chosen("README.md"); len(got) != len(longGroups) {
		t.Errorf("groups for an unrelated change = %v, want all %d", got, len(longGroups))
	}
}

func TestGroupForChangeReadsCommitsSinceBase(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	setup := exec.Command("sh", "-ec", `
commit() { mkdir -p "$1"; touch "$1/file"; git add .; git -c user.name=a -c user.email=a@example.org commit -qm "$1"; }
git init -q; commit first; git branch landed; commit genesis; commit docs`)
	setup.Dir, setup.Env = dir, append(os.Environ(), "GIT_CONFIG_GLOBAL=/dev/null")
	if out, err := setup.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for base, want := range map[string]string{"landed": "install", "": longGroups[3].name} {
		if got, err := groupForChange(t.Context(), dir, base); got != want || err != nil {
			t.Errorf("group since %q = %q, %v; want %q", base, got, err, want)
		}
	}
	if _, err := groupForChange(t.Context(), dir, "typo"); err == nil || !strings.Contains(err.Error(), "typo") {
		t.Errorf("err = %v, want one that names the unknown commit", err)
	}
}
