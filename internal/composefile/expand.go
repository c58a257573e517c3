package composefile

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/sirupsen/logrus"
	"go.yaml.in/yaml/v4"

	"github.com/mesh-control/mesh/internal/modulecheck"
	"github.com/mesh-control/mesh/schema"
)

// The limits of an expansion are lower than an import's, because all repositories share the catalogue.
const (
	maxExpandedSize = 2 << 20
	maxServices     = 200 // also limits a service's routes and a project's addresses
	maxMounts       = 1000
)

// Expansion is a module with the services of its Compose project.
type Expansion struct {
	Module    *schema.Module
	Built     *schema.BuiltCompose // for the manifest
	Services  []string             // the IDs of the services' first containers
	Variables []Variable           // the variables that the project uses, in order
	Files     []ConfigFile         // the uncommitted files that the project reads
	Notes     []Note
}

// ConfigFile is an uncommitted file whose content comes from the module's config.
type ConfigFile struct {
	Path  string // relative to the module's directory
	Name  string // of the variable that holds the content, or the prefix of an env file's variables
	IsEnv bool
}

// sourceProject holds the state that an expansion has in addition to an import's.
type sourceProject struct {
	sourceFiles
	coolify
	positions map[string]string // FILE:LINE by key path, such as services.web.ports
	supplied  map[string]string // compose.env of module.json
	errs      []string
	marker    string // starts each placeholder
	deferred  []deferredValue
	result    Expansion
}

// Expand adds the services of module.Compose to a copy of module. dir is the module's directory in tree. An error lists
// each mistake with its file and line.
func Expand(ctx context.Context, tree Tree, dir string, module *schema.Module) (*Expansion, error) {
	expansion, err := expand(ctx, tree, dir, module, func(*converter) {})
	if err != nil {
		return nil, err
	}
	return expansion, nil
}

// expand calls prepare before it converts the services. With an error, it still returns the variables that it has found.
func expand(ctx context.Context, tree Tree, dir string, module *schema.Module, prepare func(*converter)) (_ *Expansion, err error) {
	logrus.SetOutput(io.Discard) // compose-go logs the unset variables of an env file
	s := &sourceProject{
		sourceFiles: sourceFiles{tree: tree, root: path.Join(treeRoot, dir)},
		positions:   map[string]string{}, supplied: module.Compose.Env, marker: "v" + strings.ToLower(rand.Text()[:12]),
		result: Expansion{Built: &schema.BuiltCompose{EnvFiles: map[string][]string{}}},
	}
	s.inputs = mapStrings(module.Inputs, func(input string) string { return path.Join(treeRoot, input) })
	files := mapStrings(module.Compose.Files, func(name string) string { return path.Join(s.root, name) })
	s.positions[""] = files[0]
	p := &project{
		source: s, dir: path.Dir(files[0]), placeholders: newSecretPlaceholders(), budget: sizeBudget{limit: maxExpandedSize},
		documents: map[string][]*yaml.Node{}, sizes: map[*yaml.Node]int{}, included: map[string]bool{},
	}
	if err := p.loadSource(ctx, module, files); err != nil {
		s.errs = append(s.errs, err.Error())
	}
	if len(s.errs) == 0 {
		newConverter(p).expandServices(ctx, module, prepare)
	}
	for _, failure := range p.failures {
		keyPath, _, _ := strings.Cut(failure, ": ")
		s.errs = append(s.errs, s.locate(keyPath)+": "+failure)
	}
	if err := cmp.Or(ctx.Err(), s.readErr); err != nil {
		return &s.result, err
	}
	if len(s.errs) > 0 {
		return &s.result, errors.New(s.show(strings.Join(s.errs[:min(len(s.errs), schema.MaxErrors)], "\n")))
	}
	for _, note := range p.notes {
		s.result.Notes = append(s.result.Notes, Note{s.show(s.locate(note.Where) + ": " + note.Where), s.show(note.Message)})
	}
	for i := range s.result.Variables {
		s.result.Variables[i].Where = showPaths(s.result.Variables[i].Where)
	}
	return &s.result, nil
}

func (p *project) loadSource(ctx context.Context, module *schema.Module, files []string) (err error) {
	defer func() { // compose-go panics on some values of the wrong type
		if cause := recover(); cause != nil {
			err = fmt.Errorf("%s: a Compose key has a value of the wrong type (%v); run `docker compose config` to find the key", files[0], cause)
		}
	}()
	fixed := types.Mapping{"PWD": p.dir}.Merge(module.Compose.Variables)
	fixed["COMPOSE_PROJECT_NAME"], p.variables.values = module.Name, fixed
	in, err := p.withEnvFiles(sourceScope{dir: p.dir, values: fixed}, nil)
	if err != nil {
		return err
	}
	p.variables.values = in.values
	for _, file := range files {
		if _, err := p.readSourceDocuments(file); err != nil {
			return err
		}
	}
	details := types.ConfigDetails{WorkingDir: p.dir, Environment: types.Mapping{}}
	if details.ConfigFiles, err = p.flattenFiles(ctx, files, in); err != nil || len(p.source.errs) > 0 {
		return err
	}
	if err := p.parseComposeFiles(ctx, details, Options{Name: module.Name}); err != nil {
		return p.source.explainLoadError(err)
	}
	if len(p.Services)+len(p.DisabledServices) > maxServices {
		return fmt.Errorf("%s: has more than %d services; split the project", p.source.locate("services"), maxServices)
	}
	var mounts int
	for _, s := range p.Services {
		mounts += len(s.Volumes)
	}
	if mounts > maxMounts {
		return fmt.Errorf("%s: has more than %d mounts; mount their directories instead", p.source.locate("services"), maxMounts)
	}
	return nil
}

func (c *converter) expandServices(ctx context.Context, module *schema.Module, prepare func(*converter)) {
	s := c.source
	c.root = s.root
	c.collectDeclaredRoutes()
	for service, routes := range sortedByKey(module.Compose.Routes) {
		c.routes[service] = routes
		c.checkServiceExists("compose.routes", service)
	}
	if c.primary = module.Compose.Primary; c.primary != "" {
		c.checkServiceExists("compose.primary", c.primary)
	}
	prepare(c)
	for _, service := range c.services {
		if ctx.Err() == nil && c.budget.err == nil {
			c.convertServiceToContainers(ctx, service)
			s.result.Services = append(s.result.Services, c.serviceResourceID(service.Name))
		}
	}
	c.movePrimaryFirst(c.choosePrimary())
	c.replacePlaceholders()
	if len(c.failures)+len(s.errs) == 0 {
		s.result.Module = c.mergeAndValidate(module)
	}
}

func (c *converter) checkServiceExists(field, name string) {
	if _, exists := c.AllServices()[name]; !exists {
		c.addError("services", "%s in module.json names the service %q, which does not exist; correct or remove that entry", field, name)
	}
}

// mergeAndValidate adds the converted services to what module.json declares itself.
func (c *converter) mergeAndValidate(declared *schema.Module) *schema.Module {
	merged := *declared
	merged.Resources, merged.Claims = slices.Concat(c.module.Resources, declared.Resources), appendUnique(c.module.Claims, declared.Claims...)
	merged.Artifacts, merged.OwnSecrets = c.module.Artifacts, c.module.OwnSecrets
	for name := range sortedByKey(declared.Artifacts) {
		if _, taken := merged.Artifacts[name]; taken {
			c.addError("services", "module.json has an artifact %s too; rename that one", name)
		}
	}
	maps.Copy(merged.Artifacts, declared.Artifacts)
	maps.Copy(merged.OwnSecrets, declared.OwnSecrets)
	text, _ := json.Marshal(merged) // a module can always be encoded
	parsed, err := schema.ParseModule("module.json", text)
	mistakes, _ := errors.AsType[schema.Errors](err)
	if err == nil {
		found := modulecheck.Check("module.json", text, parsed)
		mistakes = found.Errors
		for _, warning := range found.Warnings {
			if keyPath, isService := c.composeKeyOf(warning.Path); isService {
				c.addWarning(keyPath, "%s", warning.Message)
			}
		}
	}
	for _, mistake := range mistakes {
		keyPath, _ := c.composeKeyOf(mistake.Path)
		c.addError(keyPath, "%s (%s of the expanded module)", mistake.Message, cmp.Or(mistake.Path, "all"))
	}
	return parsed
}

var (
	modulePath = regexp.MustCompile(`^(?:resources\[(\d+)\]|artifacts\.([\w-]+))\.?([a-z-]*)`)
	// composeKeys holds the Compose keys of the module.json fields that have another name.
	composeKeys = map[string]string{
		"env": "environment", "mounts": "volumes", "files": "volumes", "health": "healthcheck", "reference": "image", "after": "depends_on",
		"capabilities": "cap_add", "drop-capabilities": "cap_drop", "security-options": "security_opt", "context": "build", "dockerfile": "build",
	}
)

// composeKeyOf returns the key path from which a field of the expanded module comes.
func (c *converter) composeKeyOf(field string) (keyPath string, isService bool) {
	match := modulePath.FindStringSubmatch(field)
	if match == nil {
		return "services", false
	}
	id := match[2]
	for i, r := range c.module.Resources {
		if fmt.Sprint(i) == match[1] {
			id = r.ID
		}
	}
	for _, s := range c.services {
		if slices.Contains(c.containerIDs(s), id) {
			return strings.TrimSuffix("services."+s.Name+"."+cmp.Or(composeKeys[match[3]], strings.ReplaceAll(match[3], "-", "_")), "."), true
		}
	}
	return "services", false
}

// locate returns the file and line of a key, or of the nearest key that contains it.
func (s *sourceProject) locate(keyPath string) string {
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
func (s *sourceProject) explainLoadError(err error) error {
	message := strings.Replace(validatedFile.ReplaceAllString(err.Error(), ""), " false schema", " is not a Compose key", 1)
	match := quotedKey.FindStringSubmatch(message[append(keyInMessage.FindStringIndex(message), 0)[0]:])
	keyPath := strings.NewReplacer("[", ".", "]", "").Replace(match[1])
	if match[2] != "" {
		keyPath = "services." + match[2]
	}
	return fmt.Errorf("%s: %s", s.locate(strings.Trim(keyPath+"."+match[3], ".")), message)
}
