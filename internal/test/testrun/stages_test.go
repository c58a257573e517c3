package main

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/mesh-control/mesh/internal/test/golden"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/internal/test/testrun/internal/check"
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

const checkout = "../../.."

// otherModules names the test that runs the tests of each nested Go module.
var otherModules = map[string]testFunction{"./examples/plugin-widgets": {
	dir: "./internal/test/guards", name: "TestLongExamplePluginBuildsAndPassesItsTests",
}}

// findTestsWithoutStage returns the test functions under root that make check-release would not run.
func findTestsWithoutStage(t *testing.T, root string) (names []string) {
	t.Helper()
	tests, err := findTestFunctions(root)
	if err != nil {
		t.Fatal(err)
	}
	packages, err := listPackages(t.Context(), options{dir: root, packages: "./..."})
	if err != nil {
		t.Fatal(err)
	}
	standard, err := findTier("standard", nil)
	if err != nil {
		t.Fatal(err)
	}
	all := slices.Concat(standard, stages)
	for _, test := range tests {
		if runner, found := otherModules[test.dir]; found && slices.Contains(tests, runner) {
			continue
		}
		listed := slices.Contains(packages, module+test.dir[1:])
		if !listed || !slices.ContainsFunc(all, func(s stage) bool { return s.kind != optional && s.tests.includes(test) }) {
			names = append(names, test.dir+" "+test.name)
		}
	}
	return names
}

func TestEveryTestBelongsToAStage(t *testing.T) {
	t.Parallel()
	for _, name := range findTestsWithoutStage(t, checkout) {
		t.Errorf("no stage runs %s: rename it, or add a row to stages.go", name)
	}
}

func TestEachKindOfTestWithoutAStageIsFound(t *testing.T) {
	t.Parallel()
	dir := writeModule(t, "", "func TestPlain(t *testing.T) {}")
	err := os.CopyFS(dir, fstest.MapFS{
		"b_test.go":            {Data: []byte("//go:build unknown\n\npackage a\nfunc TestUnknownTag() {}")},
		"e2e/compat/doc.go":    {Data: []byte("package a")},
		"e2e/compat/a_test.go": {Data: []byte("//go:build compat\n\npackage a\nfunc TestReleasedA() {}\nfunc TestVersion99() {}")},
		"e2e/new/a_test.go":    {Data: []byte("package a\nfunc TestLongA() {}")},
		"nested/go.mod":        {Data: []byte("module nested")},
		"nested/a_test.go":     {Data: []byte("package a\nfunc FuzzA() {}")},
	})
	if err != nil {
		t.Fatal(err)
	}
	want := []string{". TestUnknownTag", "./e2e/compat TestVersion99", "./e2e/new TestLongA", "./nested FuzzA"}
	if got := findTestsWithoutStage(t, dir); !slices.Equal(got, want) {
		t.Errorf("tests without a stage = %q, want %q", got, want)
	}
}

// Package testenv leaves the long tests out of a plain go test, so each package that has some must use it.
func TestPackagesWithLongTestsUseTestenv(t *testing.T) {
	t.Parallel()
	tests, err := findTestFunctions(checkout)
	if err != nil {
		t.Fatal(err)
	}
	isLong := regexp.MustCompile(testenv.LongTests + "|" + testenv.EachEngineTests)
	usesTestenv := regexp.MustCompile(`testenv\.(Run|Wrap)\(|(simulator|shared|labtest)\.Main\(`)
	tests = slices.DeleteFunc(tests, func(test testFunction) bool { return !isLong.MatchString(test.name) })
	for _, test := range slices.CompactFunc(tests, func(a, b testFunction) bool { return a.dir == b.dir }) {
		files, _ := filepath.Glob(filepath.Join(checkout, test.dir, "*_test.go"))
		if !slices.ContainsFunc(files, func(file string) bool { return usesTestenv.MatchString(golden.Read(t, file)) }) {
			t.Errorf("a plain go test would run %s: call testenv.Run in the TestMain of %s", test.name, test.dir)
		}
	}
}

func TestCheckHasAStageForEachPackagedTest(t *testing.T) {
	t.Parallel()
	list, err := listCheckStages(checkout)
	if err != nil {
		t.Fatal(err)
	}
	i := slices.IndexFunc(list, func(s check.Stage) bool { return s.Name == "packages/SetUpPublicServer" })
	if i < 0 || !strings.HasPrefix(list[i].Script, buildPackages) || !strings.HasSuffix(list[i].Script, "-run '^TestSetUpPublicServer$'") {
		t.Errorf("stages = %+v, want one that runs only TestSetUpPublicServer on the shared packages", list)
	}
}

func TestFindTestStagesRejectsUnknownGroup(t *testing.T) {
	t.Parallel()
	if _, err := findTestStages([]string{"lab", "typo"}); err == nil || !strings.Contains(err.Error(), `"typo": use api, race-short, lab, `) {
		t.Errorf("err = %v, want the unknown group and the known ones", err)
	}
}
