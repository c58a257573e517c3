package composefile

import (
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/dotenv"
	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/types"
	"github.com/sirupsen/logrus"
	"go.yaml.in/yaml/v4"

	"github.com/mesh-control/mesh/internal/textfile"
)

// project is a loaded Compose project. Its paths are absolute.
type project struct {
	*types.Project
	diagnostics
	*parseState
	files        fileReader
	dir          string         // directory of the first Compose file, with symbolic links resolved
	source       *sourceProject // nil for an import
	repository   repository
	variables    variables
	placeholders *secretPlaceholders
	budget       sizeBudget
	documents    map[string][]*yaml.Node // the Compose files that were read, by path
	sizes        map[*yaml.Node]int      // results of expandedSize
	included     map[string]bool         // the included projects that were read
	// parentPaths lists the paths that were written as "../x" in the Compose files. The import must tell them
	// apart from absolute paths, which refer to files on the node. The loaded project no longer shows the
	// difference, because the loader makes every path absolute.
	parentPaths []string
}

// fileReader reads a project from a commit or from the caller's machine.
type fileReader interface {
	isFile(name string) bool
	read(name string) ([]byte, error)
	home() string // the meaning of "~"
}

// parseState holds what reading the Compose files finds besides their content.
type parseState struct {
	coolify
	positions map[string]string // FILE:LINE by key path, such as services.web.ports
	errs      []string
}

func newProject(files fileReader, dir string) *project {
	return &project{
		parseState: &parseState{positions: map[string]string{}}, files: files, dir: dir, placeholders: newSecretPlaceholders(),
		documents: map[string][]*yaml.Node{}, sizes: map[*yaml.Node]int{}, included: map[string]bool{},
	}
}

func (p *project) readEnvFile(name string, outer, fallback dotenv.LookupFn) (envFile, error) {
	text, err := p.files.read(name)
	if err != nil {
		return envFile{}, err
	}
	if p.source != nil { // after an import, the node reads the file as it is
		text = textfile.ToUTF8(text)
	}
	return parseEnvFile(name, text, outer, fallback)
}

// readInterpolationFile is like readEnvFile, but an expansion also accepts an encrypted file.
func (p *project) readInterpolationFile(name string, outer, fallback dotenv.LookupFn) (envFile, error) {
	env, err := p.readEnvFile(name, outer, fallback)
	if encrypted, ok := errors.AsType[*encryptedError](err); ok && p.source != nil {
		env.values, err = p.encryptedVariables(name, encrypted.text)
	}
	return env, err
}

// load reads Compose files with the values in p.variables, and sets p.Project. Its error lists each mistake.
func (p *project) load(ctx context.Context, files []string, options Options) (err error) {
	defer func() { // compose-go panics on some values of the wrong type
		if cause := recover(); cause != nil {
			err = fmt.Errorf("%s: a Compose key has a value of the wrong type (%v); run `docker compose config` to find the key", files[0], cause)
		}
	}()
	logrus.SetOutput(io.Discard) // the notes replace the log of compose-go
	p.positions[""] = files[0]
	for _, file := range files {
		if _, err := p.readSourceDocuments(file); err != nil {
			return err
		}
	}
	details := types.ConfigDetails{WorkingDir: p.dir, Environment: types.Mapping{}}
	if details.ConfigFiles, err = p.flattenFiles(ctx, files, sourceScope{dir: p.dir, values: p.variables.values}); err != nil {
		if p.budget.err != nil {
			return p.budget.err
		}
		p.errs = append(p.errs, err.Error())
	}
	if len(p.errs) > 0 {
		return errors.New(strings.Join(p.errs, "\n"))
	}
	if err := p.parseComposeFiles(ctx, details, options); err != nil {
		return p.explainLoadError(err)
	}
	return nil
}

func (p *project) parseComposeFiles(ctx context.Context, details types.ConfigDetails, options Options) error {
	configure := func(o *loader.Options) {
		o.SetProjectName(options.Name, true)
		o.SkipResolveEnvironment, o.SkipResolveLabels, o.SkipNormalization = true, true, true
		forbidFileAccess(o)
		if o.Profiles = options.Profiles; len(o.Profiles) == 0 {
			o.Profiles = mapStrings(strings.Split(p.variables.values["COMPOSE_PROFILES"], ","), strings.TrimSpace)
		}
	}
	model, err := loader.LoadModelWithContext(ctx, details, configure)
	if err != nil {
		return err
	}
	if err := p.resolvePaths(model, p.dir); err != nil {
		return err
	}
	if model, err = normalise(model, options.Name, details.Environment); err != nil {
		return err
	}
	p.warnOfUnsupportedKeys(model, "", "")
	p.warnOfTruncatedCommands(model)
	p.Project, err = p.modelToProject(model, loader.ToOptions(&details, []func(*loader.Options){configure}), details)
	if err != nil {
		return err
	}
	p.failures = slices.DeleteFunc(p.failures, p.isInDisabledService)
	for _, profile := range options.Profiles {
		if profile != "*" && !slices.Contains(p.Services.GetProfiles(), profile) {
			return fmt.Errorf("no service has the profile %q", profile)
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

// locate returns the file and line of a key, or of the nearest key that contains it.
func (s *parseState) locate(keyPath string) string {
	for s.positions[keyPath] == "" {
		keyPath = keyPath[:max(0, strings.LastIndexAny(keyPath, ".["))]
	}
	return s.positions[keyPath]
}

var (
	validatedFile = regexp.MustCompile(`^validating [^:]*: `)
	quotedKey     = regexp.MustCompile(`(?:\b((?:services|volumes|networks|secrets|configs)[.\[][\w.\[\]-]*)|service "([^"]+)"|^)` +
		`(?:.*additional propert\w+ '([^']+)')?`)
	keyInMessage = regexp.MustCompile(`\b(services|volumes|networks|secrets|configs)[.\[]|service "`)
)

// explainLoadError adds the position of the key that an error of compose-go names. Its errors have no field for it.
func (s *parseState) explainLoadError(err error) error {
	message := strings.Replace(validatedFile.ReplaceAllString(err.Error(), ""), " false schema", " is not a Compose key", 1)
	match := quotedKey.FindStringSubmatch(message[append(keyInMessage.FindStringIndex(message), 0)[0]:])
	keyPath := strings.NewReplacer("[", ".", "]", "").Replace(match[1])
	if match[2] != "" {
		keyPath = "services." + match[2]
	}
	return fmt.Errorf("%s: %s", s.locate(strings.Trim(keyPath+"."+match[3], ".")), message)
}
