package check

import (
	"context"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
)

// fixture is a repository with the stages a, b and c.
type fixture struct {
	t               *testing.T
	repository, dir string
	output          strings.Builder
	interrupt       context.CancelFunc
}

func newFixture(t *testing.T) *fixture {
	f := &fixture{t: t, repository: t.TempDir(), dir: filepath.Join(t.TempDir(), "a b")}
	f.git("init")
	f.commit()
	return f
}

func (f *fixture) git(args ...string) {
	f.t.Helper()
	if _, err := git(f.t.Context(), f.repository, args...); err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) commit() {
	f.git("-c", "user.name=a", "-c", "user.email=a@example.org", "-c", "commit.gpgsign=false", "commit", "--allow-empty", "-m", "Change")
}

// Write interrupts the check when a stage asks for that.
func (f *fixture) Write(text []byte) (int, error) {
	if strings.Contains(string(text), "interrupt me") {
		f.interrupt()
	}
	return f.output.Write(text)
}

// run runs the check with a script for stage b, and compares the stages that started.
func (f *fixture) run(script, wantStages string, wantPass bool) {
	f.t.Helper()
	ctx, cancel := context.WithCancel(f.t.Context())
	defer cancel()
	f.interrupt = cancel
	f.output.Reset()
	list := func(string) ([]Stage, error) {
		return []Stage{{Name: "a", Script: "echo ran a"}, {Name: "b", Script: "echo ran b; " + script}, {Name: "c", Script: "echo ran c"}}, nil
	}
	err := Check{Repository: f.repository, Dir: f.dir, ListStages: list, Out: f}.Run(ctx, Request{})
	var ran string
	for _, match := range regexp.MustCompile(`(?m)^ran (\w)`).FindAllStringSubmatch(f.output.String(), -1) {
		ran += match[1]
	}
	if ran != wantStages || (err == nil) != wantPass {
		f.t.Fatalf("stages = %q, err = %v; want %q and a pass: %t\n%s", ran, err, wantStages, wantPass, &f.output)
	}
}

func TestInterruptedCheckResumes(t *testing.T) {
	f := newFixture(t)
	f.run("echo interrupt me; exec sleep 600", "ab", false)
	f.run("true", "bc", true)
	f.run("false", "", true)
	if out := f.output.String(); strings.Contains(out, "flaky") || !strings.Contains(out, "passed 3 of 3") {
		t.Errorf("output = %s\nwant three plain passes", out)
	}
}

func TestFailedStageRunsFirstAfterAFix(t *testing.T) {
	f := newFixture(t)
	f.run("false", "abc", false)
	f.commit()
	f.run("true", "bac", true)
}

func TestPassAfterAFailureOfTheSameCommitIsFlaky(t *testing.T) {
	f := newFixture(t)
	f.run("echo the cause >&2; false", "abc", false)
	f.run("true", "b", true)
	match := regexp.MustCompile(`(?m)^b .* flaky: (.*)`).FindStringSubmatch(f.output.String())
	if match == nil {
		t.Fatalf("b is not listed as flaky:\n%s", &f.output)
	}
	if log, err := os.ReadFile(match[1]); !strings.Contains(string(log), "the cause") {
		t.Errorf("log = %q, %v; want that of the failure", log, err)
	}
}

func TestStageSeesOnlyItsCommit(t *testing.T) {
	t.Setenv("PACKAGES", "./schema")
	f := newFixture(t)
	if err := os.WriteFile(filepath.Join(f.repository, "uncommitted"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	f.run(`touch left "$SHARED/packages"; false`, "abc", false)
	f.run(`[ -z "$(ls)$PACKAGES" ]; [ "$SKIPS" = expected ]; [ -f "$SHARED/packages" ]`, "b", true)
	f.commit()
	f.run(`[ ! -f "$SHARED/packages" ]`, "abc", true)
}

func TestRequestChoosesStages(t *testing.T) {
	all := []Stage{
		{Name: "lab", Estimate: 20 * time.Minute},
		{Name: "cli", Estimate: 10 * time.Minute, Short: true},
		{Name: "podman", Estimate: 4 * time.Minute, Short: true},
		{Name: "ha/Move", Estimate: time.Hour},
		{Name: "ha-database", Estimate: time.Hour},
		{Name: "soak", Optional: true},
	}
	passes := []result{
		{Stage: "podman", Passed: true, Started: time.Unix(1, 0), Seconds: 60},
		{Stage: "cli", Passed: true, Started: time.Unix(2, 0), Seconds: 60},
	}
	auto := Request{Names: []string{"auto"}}
	for name, c := range map[string]struct {
		request Request
		results []result
		turn    int
		want    string
	}{
		"required":                  {turn: 1, want: "lab cli podman ha/Move ha-database"},
		"named":                     {request: Request{Names: []string{"soak", "ha"}}, want: "ha/Move soak"},
		"auto without a record":     {request: auto, turn: 2, want: "cli"},
		"auto at the next commit":   {request: auto, turn: 3, want: "podman"},
		"auto takes the oldest":     {request: auto, results: passes, want: "podman"},
		"never is older than once":  {request: auto, results: passes[:1], turn: 1, want: "cli"},
		"budget with measured time": {request: Request{Budget: new(21 * time.Minute)}, results: passes, want: "lab podman"},
		"no budget":                 {request: Request{Budget: new(time.Duration(0))}},
	} {
		t.Run(name, func(t *testing.T) {
			chosen, err := c.request.choose(all, &record{results: c.results}, "head", c.turn)
			if err != nil {
				t.Fatal(err)
			}
			var names []string
			for _, s := range chosen {
				names = append(names, s.Name)
			}
			if got := strings.Join(names, " "); got != c.want {
				t.Errorf("stages = %q, want %q", got, c.want)
			}
		})
	}
	if _, err := (Request{Names: []string{"lab", "typo"}}).choose(all, &record{}, "head", 0); err == nil {
		t.Error("an unknown stage was accepted")
	}
}
