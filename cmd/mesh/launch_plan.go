package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/mesh-control/mesh/builder/plan"
	"github.com/mesh-control/mesh/cmd/mesh/internal/snapshot"
	"github.com/mesh-control/mesh/internal/composefile"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/scaffold"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/schema"
)

// planLaunch reads the project, and decides how it will run.
func (a *app) planLaunch(ctx context.Context, client *apiclient.Client, o launchOptions) (*launchPlan, error) {
	var err error
	if o.envFile != "" {
		if o.variables, err = composefile.ReadEnvFile(o.envFile); err != nil {
			return nil, usageError("%v", err)
		}
	}
	if o.image == "" && !isGitURL(o.target) {
		return a.planDirectory(ctx, o)
	}
	if o.dir, err = os.MkdirTemp("", "mesh-launch-"); err != nil {
		return nil, err
	}
	defer os.RemoveAll(o.dir)
	if o.image != "" {
		return a.planImage(ctx, client, o)
	}
	return a.planRepository(ctx, client, o)
}

func (a *app) planDirectory(ctx context.Context, o launchOptions) (*launchPlan, error) {
	o.dir = cmp.Or(o.target, ".")
	info, err := os.Stat(o.dir)
	if err != nil {
		return nil, &exitError{code: exitUsage, message: o.dir + " is not a directory, a Compose file or a git URL", hints: []string{
			"for an image: mesh launch --image " + o.dir,
		}}
	}
	if !info.IsDir() {
		o.dir, o.composeFiles = splitComposePath(ctx, o.target)
	}
	if dotEnv := filepath.Join(o.dir, filepath.Dir(cmp.Or(o.composeFiles...)), ".env"); o.envFile == "" && fileExists(dotEnv) {
		if o.variables, err = composefile.ReadEnvFile(dotEnv); err != nil {
			return nil, usageError("%v", err)
		}
	}
	origin, err := directoryOrigin(o.dir)
	if err != nil {
		return nil, err
	}
	p, err := a.propose(ctx, o, cmp.Or(scaffold.UnversionedName(o.dir), filepath.Base(origin)))
	if err != nil {
		return nil, err
	}
	for name, generated := range p.files {
		if existing, err := os.ReadFile(filepath.Join(o.dir, name)); err == nil && name != moduleFile && !bytes.Equal(existing, generated) {
			return nil, &exitError{code: exitFailed, message: name + " would be replaced by a draft", hints: []string{"to use it, remove it from .gitignore"}}
		}
	}
	source := moduleSource{origin: origin, checkout: snapshot.ReadCheckout(ctx, o.dir)}
	source.checkout.Clean = source.checkout.Clean && len(p.files) == 0
	if source.files, err = a.listSnapshot(ctx, o.dir, p.files); err != nil {
		return nil, err
	}
	if source.files.Has(o.dir, o.envFile) {
		return nil, &exitError{code: exitUsage, message: o.envFile + " would be uploaded with the project", hints: []string{
			"add it to .gitignore, or give it a name that ends in .env",
		}}
	}
	return &launchPlan{proposal: p, source: source, localDir: o.dir}, nil
}

// propose describes the project in o.dir. A module.json there is used with the changes that the flags ask for.
func (a *app) propose(ctx context.Context, o launchOptions, defaultName string) (p *proposal, err error) {
	if fileExists(filepath.Join(o.dir, moduleFile)) {
		p, err = readModuleProposal(ctx, o)
	} else {
		p, err = a.generateProposal(ctx, o, defaultName)
	}
	if err != nil {
		return nil, err
	}
	if p.module.Compose != nil {
		return p, a.completeCompose(ctx, p, o)
	}
	if len(o.plain) > 0 {
		return nil, usageError("--plain applies only to a Compose project; use mesh config set --plain")
	}
	if err := p.applyFlags(o); err != nil {
		return nil, err
	}
	p.skipConflictingVariables()
	return p, nil
}

func readModuleProposal(ctx context.Context, o launchOptions) (*proposal, error) {
	file := filepath.Join(o.dir, moduleFile)
	text, err := plan.ReadFile(file)
	if err != nil {
		return nil, err
	}
	module, err := schema.ParseModule(file, text)
	if err != nil {
		return nil, err
	}
	if cmp.Or(o.name, module.Name) != module.Name {
		return nil, usageError("--name %s: the project's module.json has the name %s; leave the flag out, or change the file", o.name, module.Name)
	}
	if module.Compose == nil { // a Compose project is checked once the flags have been applied
		if checked := checkModule(ctx, file); checked.Error != "" {
			return nil, &exitError{code: exitFailed, message: checked.Error, hints: checked.hints}
		}
	}
	return &proposal{found: moduleFile, module: module, config: maps.Clone(o.variables), text: text}, nil
}

func (a *app) generateProposal(ctx context.Context, o launchOptions, defaultName string) (p *proposal, err error) {
	if o.name, err = resolveModuleName(o.dir, cmp.Or(o.name, asModuleName(defaultName))); err != nil {
		return nil, err
	}
	if o.composeFiles == nil {
		project := o.projectOptions
		if project.port == 0 {
			project.port, _ = strconv.Atoi(o.variables["PORT"])
		}
		p, err = a.proposeProject(ctx, project)
		if file := choosesCompose(o.dir, err); file != "" {
			o.composeFiles = []string{filepath.Base(file)}
		}
	}
	if o.composeFiles != nil {
		p, err = proposeCompose(o.projectOptions)
	}
	if _, unsupported := errors.AsType[*scaffold.UnsupportedError](err); unsupported || errors.Is(err, scaffold.ErrNoProject) {
		return nil, &exitError{code: exitFailed, message: err.Error(), hints: []string{"add a Dockerfile, then run mesh launch again"}}
	}
	if err == nil {
		p.text = p.files[moduleFile]
	}
	return p, err
}

var notInModuleName = regexp.MustCompile(`[^a-z0-9]+`)

// asModuleName turns the name of a directory, repository or image into that of a module.
func asModuleName(name string) string {
	const maxLength = 40 // leaves room in a host name for a container or a preview
	name = strings.Trim(notInModuleName.ReplaceAllString(strings.ToLower(name), "-"), "-")
	if name < "a" {
		name = "app-" + name
	}
	return strings.TrimRight(name[:min(len(name), maxLength)], "-")
}

// skipConflictingVariables drops or replaces what only suits the machine that a .env file was written for.
func (p *proposal) skipConflictingVariables() {
	skip := func(name, reason string) {
		delete(p.config, name)
		p.notes = append(p.notes, fmt.Sprintf("%s is not stored, because %s", name, reason))
	}
	container, route := webRoute(p.module)
	for _, name := range slices.Sorted(maps.Keys(p.config)) {
		isLoopback := slices.Contains([]string{"localhost", "127.0.0.1", "::1"}, p.config[name])
		switch {
		case slices.ContainsFunc(p.module.Resources, func(r schema.Resource) bool { return r.TakesFromMesh(name) }):
			skip(name, "the mesh provides it")
		case route == nil:
		case name == "PORT" && container.Env[name] != "":
			skip(name, "module.json sets it for the route")
		case isLoopback && (name == "HOST" || name == "HOSTNAME"):
			p.config[name], p.notes = "0.0.0.0", append(p.notes, name+" is set to 0.0.0.0, because the route cannot reach loopback")
		case isLoopback && strings.HasSuffix(name, "HOST"):
			p.notes = append(p.notes, name+" is loopback, which in a container is that container; --with provides a database")
		}
	}
}

// writeFiles writes the generated files to the user's directory. module.json comes last, because a later launch takes it as
// the sign that all are there.
func (p *launchPlan) writeFiles() error {
	if p.localDir == "" || len(p.files) == 0 {
		return nil
	}
	others := slices.DeleteFunc(slices.Sorted(maps.Keys(p.files)), func(name string) bool { return name == moduleFile })
	for _, name := range append(others, moduleFile) {
		if err := files.Write(filepath.Join(p.localDir, name), p.files[name], 0o644, files.KeepOwner); err != nil {
			return err
		}
	}
	return nil
}

func fileExists(name string) bool {
	info, err := os.Stat(name)
	return err == nil && !info.IsDir()
}
