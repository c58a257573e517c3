package composefile

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/types"
	"github.com/sirupsen/logrus"
	"go.yaml.in/yaml/v4"
)

// project is a loaded Compose project. Its paths are absolute.
type project struct {
	*types.Project
	diagnostics
	dir          string         // directory of the first Compose file, with symbolic links resolved
	source       *sourceProject // nil for an import
	repository   repository
	variables    variables
	placeholders *secretPlaceholders
	budget       sizeBudget
	documents    map[string][]*yaml.Node // the Compose files that were read, by real path
	sizes        map[*yaml.Node]int      // results of expandedSize
	included     map[string]bool         // the included projects that were checked
	// parentPaths lists the paths that were written as "../x" in the Compose files. The import must tell them
	// apart from absolute paths, which refer to files on the node. The loaded project no longer shows the
	// difference, because the loader makes every path absolute.
	parentPaths []string
}

func loadProject(ctx context.Context, options Options, placeholders *secretPlaceholders) (*project, error) {
	logrus.SetOutput(io.Discard) // silence compose-go's log of unset variables; the import returns its own warnings for them
	if err := checkFileTypeAndSize(options.Files[0]); err != nil {
		return nil, err
	}
	dir, err := filepath.Abs(filepath.Dir(options.Files[0]))
	if err != nil {
		return nil, err
	}
	p := &project{
		dir: realPath(dir), placeholders: placeholders,
		documents: map[string][]*yaml.Node{}, sizes: map[*yaml.Node]int{}, included: map[string]bool{},
	}
	p.repository = findGitWorkTreeRoot(ctx, p.dir)
	if err := p.loadInterpolationVariables(options.Name); err != nil {
		return nil, err
	}
	details := types.ConfigDetails{WorkingDir: p.dir, Environment: p.variables.values}
	files, err := p.selectComposeFiles(options)
	if err != nil {
		return nil, err
	}
	for _, file := range files {
		content, err := p.readCompose(file)
		if err != nil {
			return nil, err
		}
		details.ConfigFiles = append(details.ConfigFiles, types.ConfigFile{Filename: file, Content: content})
	}
	if err := p.assignPlaceholders(ctx, options.Plain); err != nil {
		return nil, err
	}
	p.declareRequiredVariables()
	if err := p.parseComposeFiles(ctx, details, options); err != nil {
		message := strings.Replace(err.Error(), " false schema", " is not a Compose key", 1)
		if rest, namesFile := strings.CutPrefix(message, "validating "); namesFile {
			return nil, errors.New(rest)
		}
		return nil, fmt.Errorf("%s: %s", options.Files[0], message)
	}
	return p, nil
}

func (p *project) selectComposeFiles(options Options) ([]string, error) {
	if options.NoOverride || len(options.Files) > 1 {
		return options.Files, nil
	}
	if list := p.variables.values["COMPOSE_FILE"]; list != "" {
		return p.filesFromComposeFileVariable(options.Files[0], list)
	}
	override := FindOverride(options.Files[0])
	if override == "" {
		return options.Files, nil
	}
	p.addWarning(filepath.Base(override), "merged, as by `docker compose up`; to leave it out, run mesh module import %s --no-override",
		shellQuote(options.Files[0]))
	return []string{options.Files[0], override}, nil
}

// filesFromComposeFileVariable returns the files in list, the value of COMPOSE_FILE, if it starts with first.
// Otherwise the user has asked for another project, so it returns only first.
func (p *project) filesFromComposeFileVariable(first, list string) ([]string, error) {
	names := strings.Split(list, cmp.Or(p.variables.values["COMPOSE_PATH_SEPARATOR"], string(filepath.ListSeparator)))
	names = slices.DeleteFunc(names, func(name string) bool { return name == "" })
	files := mapStrings(names, func(name string) string { return absolutePath(p.dir, name) })
	if len(files) == 0 || realPath(files[0]) != realPath(filepath.Join(p.dir, filepath.Base(first))) {
		p.addWarning(".env", "COMPOSE_FILE is not used, as its first entry is not %s; to import %s, name those files in `mesh module import`", first, list)
		return []string{first}, nil
	}
	files[0] = first
	for i, file := range files {
		if !pathExists(file) {
			return nil, fmt.Errorf("COMPOSE_FILE in .env lists %s, which does not exist; correct it, or import with --no-override", names[i])
		}
	}
	if len(files) > 1 {
		p.addWarning(".env", "COMPOSE_FILE adds %s, as in `docker compose up`; to leave that out, pass --no-override", strings.Join(names[1:], ", "))
	}
	return files, nil
}

func (p *project) parseComposeFiles(ctx context.Context, details types.ConfigDetails, options Options) (err error) {
	// compose-go panics on some values of the wrong type, so convert its panic into an error.
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("a Compose key has a value of the wrong type (%v); run `docker compose config` to find the key", cause)
		}
	}()
	configure := func(o *loader.Options) {
		o.SetProjectName(options.Name, true)
		o.SkipResolveEnvironment, o.SkipResolveLabels, o.SkipNormalization = true, true, true
		o.Interpolate.Substitute = p.interpolateVariables
		if p.source != nil {
			forbidFileAccess(o)
		}
		if o.Profiles = options.Profiles; len(o.Profiles) == 0 {
			o.Profiles = mapStrings(strings.Split(p.variables.values["COMPOSE_PROFILES"], ","), strings.TrimSpace)
		}
	}
	model, err := loader.LoadModelWithContext(ctx, details, configure)
	if err != nil {
		return cmp.Or(p.budget.err, err) // compose-go repeats the budget's error for every later value
	}
	if p.source != nil {
		if err := resolvePaths(model, p.dir); err != nil {
			return err
		}
	}
	if model, err = normalise(model, options.Name, details.Environment); err != nil {
		return err
	}
	// Sort the warnings about variables, because compose-go interpolates in random map order.
	slices.SortFunc(p.notes, func(a, b Note) int { return strings.Compare(a.Where+a.Message, b.Where+b.Message) })
	p.warnOfUnsupportedKeys(model, "", "")
	p.warnOfTruncatedCommands(model)
	p.Project, err = p.modelToProject(model, loader.ToOptions(&details, []func(*loader.Options){configure}), details)
	if err != nil {
		return err
	}
	for _, profile := range options.Profiles {
		if profile != "*" && !slices.Contains(p.Services.GetProfiles(), profile) {
			return fmt.Errorf("no service has the profile %q", profile)
		}
	}
	for _, s := range p.AllServices() {
		p.placeholders.maskAll(s.Environment)
		if s.Build != nil {
			p.placeholders.maskAll(s.Build.Args)
		}
	}
	return nil
}

// normalise adds a model's implicit values, as loading normally does. It first empties the pre_start hooks, which are not
// imported, because compose-go would copy the whole service into each.
func normalise(model map[string]any, name string, variables types.Mapping) (map[string]any, error) {
	for _, section := range []string{"services", "jobs"} {
		services, _ := model[section].(map[string]any)
		for _, value := range services {
			if service, _ := value.(map[string]any); service["pre_start"] != nil {
				service["pre_start"] = []any{}
			}
		}
	}
	model["name"] = name
	return loader.Normalize(model, variables)
}
