package project

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/project/buildrules"
	"github.com/mesh-control/mesh/internal/project/langversion"
	"github.com/mesh-control/mesh/internal/project/scaffold"
	"github.com/mesh-control/mesh/internal/protocol/configlimits"
	"github.com/mesh-control/mesh/internal/protocol/inspection"
	"github.com/mesh-control/mesh/internal/protocol/ownmodules"
	"github.com/mesh-control/mesh/schema"
)

// proposal is a [schema.Proposal] that is being completed.
type proposal struct {
	schema.Proposal
	text []byte // module.json, whether it was generated or not

	databases   []string                     // that a drafted project needs, in addition to those of the options
	expected    []string                     // the variables that it names, and that were not given
	databaseEnv map[string]map[string]string // see [scaffold.DatabaseVariables]
}

// ProposeDirectory proposes a module for the project in o.Dir. The module's default name is derived from defaultName.
func ProposeDirectory(ctx context.Context, o Options, defaultName string) (*schema.Proposal, error) {
	p, err := propose(ctx, o, defaultName)
	if err != nil {
		return nil, err
	}
	return &p.Proposal, nil
}

// propose describes the project in o.Dir. A module.json there is used with the changes that the flags ask for.
func propose(ctx context.Context, o Options, defaultName string) (*proposal, error) {
	p, err := readOrGenerateProposal(ctx, o, defaultName)
	if err != nil {
		return nil, withLikelyCauses(err, reviewFiles(o.Dir, o.App))
	}
	p.Decisions = slices.Concat(reviewFiles(o.Dir, sourceDirectories(p.Module)...), p.Decisions)
	if err := p.refuseExampleSecrets(ctx, o); err != nil {
		return nil, err
	}
	p.dropDevelopmentModes()
	p.flagLocalURLs()
	p.describeBuildVariables()
	p.Notes = slices.Concat(p.Decisions, p.OtherNotes())
	return p, checkConfigLimits(p.Config)
}

// readOrGenerateProposal returns the project's own module or a generated one, with the flags applied.
func readOrGenerateProposal(ctx context.Context, o Options, defaultName string) (p *proposal, err error) {
	if fileExists(filepath.Join(o.Dir, ModuleFile)) {
		p, err = readModuleProposal(ctx, o)
	} else {
		p, err = generateProposal(ctx, o, defaultName)
	}
	if err != nil {
		return nil, err
	}
	if name := p.Module.Name; ownmodules.Has(name) {
		return nil, &schema.LaunchError{Usage: true, Option: schema.OptionName, Message: name + " is one of Mesh's own modules", Hints: []string{
			"choose another name with " + o.Label(schema.OptionName),
		}}
	}
	if !runsApp(p.Module, o.Dir, o.App) {
		return nil, invalidOption(schema.OptionApp, "%s cannot change a module.json or a Compose project; leave it out, or delete module.json", o.Label(schema.OptionApp))
	}
	complete := completeProgram
	if p.Module.Compose != nil {
		complete = completeCompose
	}
	return p, complete(ctx, p, o)
}

// runsApp reports whether a module agrees with the option App, so that a launch can be repeated.
func runsApp(module *schema.Module, root, app string) bool {
	dir := path.Clean(filepath.ToSlash(app))
	return app == "" || slices.ContainsFunc(slices.Collect(maps.Values(module.Artifacts)), func(a schema.Artifact) bool {
		return isBuiltFrom(a, root, dir) || dir == "." || a.Package == dir || a.Args[buildrules.MemberArg] == dir || strings.HasPrefix(a.Path+a.Dockerfile+"/", dir+"/")
	})
}

// isBuiltFrom reports whether an artifact can be the result of choosing a file such as package.json.
func isBuiltFrom(a schema.Artifact, dir, file string) bool {
	switch language := scaffold.LanguageOf(path.Base(file)); {
	case language == "":
		return false
	case a.Kind == schema.KindImage:
		return FileMayMatch(filepath.Join(dir, a.Dockerfile), regexp.MustCompile(`(?m)^ARG `+langversion.Arg(language)+`=`))
	default:
		return a.Language == language || (a.Language == buildrules.Static && language == buildrules.Node)
	}
}

// completeProgram applies the flags to a module without a Compose file.
func completeProgram(ctx context.Context, p *proposal, o Options) error {
	if len(o.Plain) > 0 {
		return invalidOption(schema.OptionPlain, "%s applies only to a Compose project; use mesh config set --plain", o.Label(schema.OptionPlain))
	}
	if o.With = slices.Concat(o.With, p.databases); len(o.With) > 0 {
		builder, err := o.Rules.Scaffold(ctx, o.Dir)
		if err != nil {
			return err
		}
		p.databaseEnv = scaffold.DatabaseVariables(builder, o.App)
	}
	if err := p.applyFlags(o); err != nil {
		return err
	}
	imageEnv, err := readImageEnv(ctx, o, p.Module)
	if err != nil {
		return err
	}
	p.skipConflictingVariables(imageEnv)
	p.flagUnsetVariables()
	return nil
}

func checkConfigLimits(config map[string]string) error {
	var size int
	for _, value := range config {
		size += len(value)
	}
	if len(config) <= configlimits.MaxVariables && size <= configlimits.MaxBytes {
		return nil
	}
	return &schema.LaunchError{
		Message: fmt.Sprintf("the project has %d variables of %d KiB, but a config has at most %d variables and %d KiB",
			len(config), size>>10, configlimits.MaxVariables, configlimits.MaxBytes>>10),
		Hints: []string{"remove some from the env file, or give a large value as a file with mesh secret give"},
	}
}

func readModuleProposal(ctx context.Context, o Options) (*proposal, error) {
	file := filepath.Join(o.Dir, ModuleFile)
	text, err := buildrules.ReadFile(file)
	if err != nil {
		return nil, err
	}
	module, err := schema.ParseModule(file, text)
	if err != nil {
		return nil, err
	}
	if cmp.Or(o.Name, module.Name) != module.Name {
		return nil, invalidOption(schema.OptionName, "%s %s: the project's module.json has the name %s; leave it out, or change the file",
			o.Label(schema.OptionName), o.Name, module.Name)
	}
	if slices.ContainsFunc(module.Resources, func(r schema.Resource) bool { return r.Env["RAILS_ENV"] != "" }) {
		o.Variables = withRailsKey(o)
	}
	if module.Compose == nil { // a Compose project is checked once the flags have been applied
		if checked := Check(ctx, o.Rules, file); checked.Error != "" {
			return nil, &schema.LaunchError{Message: checked.Error, Hints: checked.Hints}
		}
	}
	return &proposal{Found: ModuleFile, Module: module, Config: maps.Clone(o.Variables), text: text}, nil
}

func generateProposal(ctx context.Context, o Options, defaultName string) (p *proposal, err error) {
	if o.Name, err = ResolveModuleName(o.Dir, cmp.Or(o.Name, inspection.ModuleName(defaultName))); err != nil {
		return nil, err
	}
	o.Variables = withRailsKey(o) // a Compose project takes its config from the caller's options
	var choice Choice
	if o.ComposeFiles == nil {
		if choice, err = Choose(ctx, o.Rules, o.Dir, o.draftOptions(ctx)); choice.ComposeFile != "" {
			o.ComposeFiles = []string{filepath.Base(choice.ComposeFile)}
		}
	}
	switch _, unsupported := errors.AsType[*scaffold.UnsupportedError](err); {
	case unsupported, errors.Is(err, scaffold.ErrNoProject):
		err = &schema.LaunchError{Message: err.Error(), Hints: []string{"add a Dockerfile, then launch it again"}}
	case err != nil:
	case o.ComposeFiles != nil:
		if p, err = proposeCompose(o); choice.Doubt != "" {
			p.addDecision(`%s %s; to build the source without it, set %s to "."`, o.ComposeFiles[0], choice.Doubt, o.Label(schema.OptionApp))
		}
	default:
		p, err = proposeProject(ctx, choice.Draft, o)
	}
	if err != nil {
		return nil, withAlternatives(ctx, err, o)
	}
	p.text = p.Files[ModuleFile]
	return p, nil
}

// withAlternatives adds the other ways to build a project to its refusal.
func withAlternatives(ctx context.Context, refusal error, o Options) error {
	if known, ok := errors.AsType[*schema.LaunchError](refusal); o.ComposeFiles != nil || (ok && known.Usage) {
		return refusal
	}
	builder, err := o.Rules.Scaffold(ctx, o.Dir)
	if err != nil {
		return refusal
	}
	return withLikelyCauses(refusal, scaffold.Alternatives(o.draftOptions(ctx), builder))
}
