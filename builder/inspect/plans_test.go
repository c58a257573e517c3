package inspect_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/txtar"

	"github.com/mesh-control/mesh/builder/inspect"
	"github.com/mesh-control/mesh/builder/plan"
	"github.com/mesh-control/mesh/internal/project"
	"github.com/mesh-control/mesh/internal/project/scaffold"
	"github.com/mesh-control/mesh/internal/protocol/inspection"
	"github.com/mesh-control/mesh/schema"
)

// Each archive in testdata holds a project. The lines of its comment are:
//
//	launch [OPTIONS]  plans a fresh copy, with schema.LaunchOptions as JSON. "dir" selects a subdirectory
//	again [OPTIONS]   plans the same copy, which now has the generated files
//	write FILE TEXT   replaces a file of that copy; "|" separates lines
//	+ TEXT            the plan contains the text; see describePlan
//	- TEXT            it does not
func TestPlans(t *testing.T) {
	t.Parallel()
	names, err := filepath.Glob("testdata/*/*.txtar")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		t.Run(filepath.Base(name), func(t *testing.T) {
			t.Parallel()
			archive, err := txtar.ParseFile(name)
			if err != nil {
				t.Fatal(err)
			}
			all := files{}
			for _, file := range archive.Files {
				all[file.Name] = string(file.Data)
			}
			var dir, plan string
			for line := range strings.Lines(string(archive.Comment)) {
				switch verb, text, _ := strings.Cut(strings.TrimSpace(line), " "); verb {
				case "launch":
					dir = writeProject(t, all)
					plan = describePlan(t, dir, text)
				case "again":
					plan = describePlan(t, dir, text)
				case "write":
					file, content, _ := strings.Cut(text, " ")
					if err := os.WriteFile(filepath.Join(dir, file), []byte(strings.ReplaceAll(content, "|", "\n")), 0o644); err != nil {
						t.Fatal(err)
					}
				case "+", "-":
					if strings.Contains(plan, text) != (verb == "+") {
						t.Errorf("want %sin the plan:\n%s", line, plan)
					}
				case "", "#":
				default:
					t.Fatalf("unknown line %q", line)
				}
			}
		})
	}
}

// needsModule matches the commands that refuse a module which the mesh does not have yet.
var needsModule = regexp.MustCompile(`\bmesh (config|run|scale|secret|volume) `)

// describePlan returns a project's plan as text. It also writes the generated files, and checks them as a build would.
func describePlan(t *testing.T, dir, options string) string {
	t.Helper()
	var o struct {
		schema.LaunchOptions
		Dir       string
		Protected []inspection.ProtectedPages
	}
	if options != "" {
		if err := json.Unmarshal([]byte(options), &o); err != nil {
			t.Fatal(err)
		}
	}
	dir = filepath.Join(dir, o.Dir)
	p, err := project.ProposeDirectory(t.Context(), project.Options{LaunchOptions: o.LaunchOptions, Rules: inspect.Rules{}, Dir: dir, Protected: o.Protected}, "shop")
	if refusal, ok := errors.AsType[*schema.LaunchError](err); ok {
		return fmt.Sprint("refused: ", err, refusal.Hints)
	} else if err != nil {
		return "refused: " + err.Error()
	}
	var plan strings.Builder
	encoder := json.NewEncoder(&plan)
	encoder.SetEscapeHTML(false)
	encoder.Encode(p.Module)
	list := func(prefix string, lines ...string) {
		for _, line := range lines {
			fmt.Fprintln(&plan, prefix, line)
		}
	}
	for _, note := range p.Notes {
		if needsModule.MatchString(note) && !strings.Contains(note, "after the launch") {
			t.Errorf("the note %q advises a command that fails before the launch", note)
		}
	}
	list("found", p.Found)
	list("check:", p.Notes[:len(p.Decisions)]...)
	list("note:", p.Notes[len(p.Decisions):]...)
	for name, value := range p.Config {
		list("config", name+"="+value)
	}
	for name, text := range p.Files {
		if err := os.WriteFile(filepath.Join(dir, name), text, 0o644); err != nil {
			t.Fatal(err)
		}
		if name != project.ModuleFile {
			list(name+":", strings.Split(string(text), "\n")...)
		}
	}
	built := withDeclarations(t, dir, p.Module)
	list("args", fmt.Sprint(built.Artifacts["server"].Args))
	for _, r := range built.Resources[len(p.Module.Resources):] {
		encoder.Encode(schema.Resource{ID: r.ID, Type: r.Type, When: r.When, StopTimeout: r.StopTimeout, Health: r.Health})
	}
	for _, r := range built.Resources {
		list(r.Type, fmt.Sprint(r.ID, " runs ", r.Entrypoint, r.Command))
		for name, value := range r.Env {
			list(r.ID, name+"="+value)
		}
		for _, mount := range r.Mounts {
			list(r.ID, "mounts "+mount.Target)
		}
	}
	checked := project.Check(t.Context(), inspect.Rules{}, dir)
	if checked.Error != "" {
		t.Errorf("the generated module does not build: %s\n%s", checked.Error, &plan)
	}
	list("warning:", checked.Warnings...)
	return plan.String()
}

// withDeclarations returns the module as a build of dir sees it.
func withDeclarations(t *testing.T, dir string, module *schema.Module) *schema.Module {
	t.Helper()
	m, err := plan.LocalContext(t.Context(), dir, module)
	if err == nil {
		m, _, err = m.WithDeclarations()
	}
	if err != nil {
		t.Fatal(err)
	}
	return m.Module
}

func TestEveryFrameworkHasAFixtureAndIsInTheManual(t *testing.T) {
	t.Parallel()
	for _, name := range scaffold.FrameworkNames() {
		fixture := "testdata/frameworks/" + strings.ToLower(strings.NewReplacer(" ", "-", ".", "").Replace(name)) + ".txtar"
		for file, want := range map[string]string{fixture: ": " + name, "../../docs/guides/frameworks.md": "| " + name + " |"} {
			if text, err := os.ReadFile(file); !strings.Contains(string(text), want) {
				t.Errorf("%s lacks %q (error: %v)", file, want, err)
			}
		}
	}
}
