package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

func TestQuickAndRestTiersRunEachTestOnce(t *testing.T) {
	t.Parallel()
	file := func(tests string) *fstest.MapFile {
		return &fstest.MapFile{Data: []byte(`package a
import "testing"
func unit(t *testing.T) { println("ran", t.Name()) }
func server(t *testing.T) { if testing.Short() { t.Skip("needs a server") }; println("ran", t.Name()) }
` + tests)}
	}
	dir := t.TempDir()
	err := os.CopyFS(dir, fstest.MapFS{
		"go.mod":             {Data: []byte("module " + module)},
		"cmd/mesh/a_test.go": file("func TestMainLoop(t *testing.T) { server(t) }\nfunc TestSameName(t *testing.T) { unit(t) }"),
		"mixed/a_test.go": file(`func TestSameName(t *testing.T) { server(t) }
func TestSame(t *testing.T) { unit(t) }
func TestLongOne(t *testing.T) { unit(t) }
func TestOnEachEngine(t *testing.T) { t.Run("docker", server); t.Run("podman", server) }
func TestNested(t *testing.T) {
	t.Run("a (b|c", unit)
	t.Run("d/e", unit)
	t.Run("d/f", server)
	t.Run("g", func(t *testing.T) { t.Run("h", unit); t.Run("hh", server) })
}`),
		"reconcile/internal/model/secrets/a_test.go": file("func TestInternal(t *testing.T) { unit(t) }"),
		"reconcile/internal/model/secrets/b_test.go": {Data: []byte(`package a_test
import "testing"
func TestExternal(t *testing.T) { println("ran", t.Name()) }
func TestLongExternal(t *testing.T) { println("ran", t.Name()) }`)},
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct{ tier, want, output string }{
		{quickTier, "TestInternal TestMainLoop TestNested/a_(b|c TestNested/d/e TestNested/g/h TestSame TestSameName", "make test-all: 5\n"},
		{restTier, "TestExternal TestNested/d/f TestNested/g/hh TestOnEachEngine/docker TestSameName", "[2/2] ok"},
		{restTier, "", "Every test has passed already"},
	} {
		var out strings.Builder
		o := options{dir: dir, packages: "./...", tier: step.tier, skips: "none", log: filepath.Join(dir, "log"), goFlags: []string{"-v"}}
		if err := runTestStages(t.Context(), o, &out); err != nil {
			t.Fatalf("%s: %v\n%s", step.tier, err, &out)
		}
		var ran []string
		for _, match := range regexp.MustCompile(`(?m)^ran (\S+)`).FindAllStringSubmatch(out.String(), -1) {
			ran = append(ran, match[1])
		}
		slices.Sort(ran)
		if got := strings.Join(ran, " "); got != step.want {
			t.Errorf("%s ran %s, want %s", step.tier, got, step.want)
		}
		if !strings.Contains(out.String(), step.output) {
			t.Errorf("output of %s lacks %q:\n%s", step.tier, step.output, &out)
		}
	}
}

func TestRestTierRequiresALog(t *testing.T) {
	t.Parallel()
	_, err := findRestTier(options{log: filepath.Join(t.TempDir(), "missing")})
	if err == nil || !strings.Contains(err.Error(), "make test, which must run first") {
		t.Errorf("err = %v, want the remedy", err)
	}
}

// The rest tier does not repeat a test that has passed, so the quick tier must run all of a test or skip it.
func TestOnlyTestenvReadsTheShortFlag(t *testing.T) {
	t.Parallel()
	grep := exec.CommandContext(t.Context(), "grep", "-rlF", "--include=*.go", "--exclude-dir=.?*", "testing.Short()")
	grep.Dir = checkout
	out, err := grep.Output()
	if err != nil {
		t.Fatal(err)
	}
	for file := range strings.FieldsSeq(string(out)) {
		if file != "internal/test/testenv/testenv.go" && file != "internal/test/testrun/rest_test.go" {
			t.Errorf("%s calls testing.Short: use testenv.SkipShort, in a subtest if only a part is slow", file)
		}
	}
}

func TestQuickTierHasTheMainLoop(t *testing.T) {
	t.Parallel()
	tests, err := findTestFunctions(checkout)
	if err != nil {
		t.Fatal(err)
	}
	parts, err := findTier(quickTier, nil)
	if err != nil {
		t.Fatal(err)
	}
	if !slices.ContainsFunc(tests, parts[0].tests.includes) {
		t.Errorf("the stage %q selects no test", parts[0].name)
	}
}
