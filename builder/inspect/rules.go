package inspect

import (
	"context"
	"errors"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/builder/compile"
	"github.com/mesh-control/mesh/builder/plan"
	"github.com/mesh-control/mesh/internal/project"
	"github.com/mesh-control/mesh/internal/project/composefile"
	"github.com/mesh-control/mesh/internal/project/scaffold"
	"github.com/mesh-control/mesh/schema"
)

// Rules applies the builder's file selection and checks to a directory.
type Rules struct {
	// Files holds the directory's files, if the caller has already selected them.
	Files plan.Files
}

func (r Rules) plan(ctx context.Context, dir string, module *schema.Module) (plan.Module, error) {
	if r.Files != nil && len(module.Inputs) == 0 {
		return plan.Module{Module: module, Files: r.Files}, nil
	}
	return plan.LocalContext(ctx, dir, module)
}

// Source returns the files that a build of the module in dir would get.
func (r Rules) Source(ctx context.Context, dir string, module *schema.Module) (project.Source, error) {
	local, err := r.plan(ctx, dir, module)
	return source{local}, err
}

// Scaffold returns the files and checks from which a module for dir is drafted.
func (r Rules) Scaffold(ctx context.Context, dir string) (scaffold.Builder, error) {
	local, err := r.plan(ctx, dir, &schema.Module{})
	if err != nil {
		return nil, err
	}
	entries, err := local.Files.Entries("")
	if err != nil {
		return nil, err
	}
	return draftedProject{ctx, Rules{local.Files}, dir, entries}, nil
}

// source implements [project.Source].
type source struct{ local plan.Module }

func (s source) Path() string { return s.local.Path }

func (s source) Tree() composefile.Tree { return tree{s.local.Files} }

func (s source) Check(module *schema.Module) (problems []project.Problem) {
	s.local.Module = module
	for _, found := range s.local.Check() {
		problems = append(problems, project.Problem{Code: found.Reason, Message: found.Error(), Remedy: found.Remedy})
	}
	return problems
}

func (s source) Warnings(module *schema.Module) []string {
	s.local.Module = module
	return s.local.Warnings()
}

// draftedProject implements [scaffold.Builder].
type draftedProject struct {
	ctx     context.Context // lives for one draft
	rules   Rules
	dir     string
	entries []archive.Entry
}

func (p draftedProject) Files() (files []scaffold.File) {
	for _, entry := range p.entries {
		files = append(files, scaffold.File{Name: entry.Name, Target: entry.Target, Open: entry.Open})
	}
	return files
}

func (p draftedProject) GoPrograms() []string { return compile.GoPrograms(p.entries) }

func (draftedProject) ExposedPorts(dockerfile []byte) ([]string, error) {
	return plan.ExposedPorts(dockerfile)
}

func (draftedProject) Storage(dockerfile []byte) (scaffold.Storage, error) {
	parsed, err := plan.ParseDockerfile(dockerfile, nil, "")
	if err != nil {
		return scaffold.Storage{}, err
	}
	return scaffold.Storage(parsed.Storage()), nil
}

func (p draftedProject) Check(module *schema.Module) (scaffold.Problem, error) {
	m, err := p.rules.plan(p.ctx, p.dir, module)
	if err != nil {
		return scaffold.Problem{}, err
	}
	problems := m.Check()
	if len(problems) == 0 {
		return scaffold.Problem{}, nil
	}
	first := scaffold.Problem{Found: true, NeedsCopy: problems[0].Reason == plan.ReasonImage, NeedsCGO: errors.Is(problems[0], compile.ErrNeedsCGO)}
	if missing, ok := errors.AsType[*compile.MissingInputError](problems[0]); ok {
		first.NeedsInput, first.InputPath = true, missing.Path
	}
	return first, nil
}
