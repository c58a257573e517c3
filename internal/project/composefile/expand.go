package composefile

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/mesh-control/mesh/internal/project/modulecheck"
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
	EnvFiles  []string             // the files of env_file that the tree has, relative to the module's directory
	Notes     []Note
	// VolumesFrom is for the builder, which must check each entry against its image.
	VolumesFrom []VolumesFrom
	// AwaitsProtection means that a service has no route because its labels restrict access. One of Notes has the remedy.
	AwaitsProtection bool
}

// ConfigFile is an uncommitted file whose content comes from the module's config.
type ConfigFile struct {
	Path     string // relative to the module's directory
	Name     string // of the variable that holds the content, or the prefix of an env file's variables
	IsEnv    bool
	Optional bool // an env file with "required: false"
}

// sourceProject holds the state that an expansion has in addition to an import's.
type sourceProject struct {
	sourceFiles
	*parseState
	supplied map[string]string // compose.env of module.json
	marker   string            // starts each placeholder
	deferred []deferredValue
	// encrypted holds the placeholders for the variables of each committed SOPS file, by its relative path.
	encrypted map[string]map[string]string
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
	s := &sourceProject{
		sourceFiles: sourceFiles{tree: tree, root: path.Join(treeRoot, dir)},
		supplied:    module.Compose.Env, marker: "v" + strings.ToLower(rand.Text()[:12]),
		encrypted: map[string]map[string]string{},
		result:    Expansion{Built: &schema.BuiltCompose{EnvFiles: map[string][]string{}}},
	}
	s.inputs = mapStrings(module.Inputs, func(input string) string { return path.Join(treeRoot, input) })
	files := mapStrings(module.Compose.Files, func(name string) string { return path.Join(s.root, name) })
	p := newProject(s, path.Dir(files[0]))
	p.source, p.budget.limit, s.parseState = s, maxExpandedSize, p.parseState
	if err := p.loadSource(ctx, module, files); err != nil {
		s.errs = []string{err.Error()}
	} else {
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
		s.result.Notes = append(s.result.Notes, Note{s.show(s.locate(note.Where) + ": " + note.Where), s.show(note.Message), note.Decision})
	}
	for i := range s.result.Variables {
		s.result.Variables[i].Where = showPaths(s.result.Variables[i].Where)
	}
	return &s.result, nil
}

func (p *project) loadSource(ctx context.Context, module *schema.Module, files []string) error {
	fixed := types.Mapping{"PWD": p.dir}.Merge(module.Compose.Variables)
	fixed["COMPOSE_PROJECT_NAME"], p.variables.values = module.Name, fixed
	in, err := p.withEnvFiles(sourceScope{dir: p.dir, values: fixed}, nil)
	if err != nil {
		return err
	}
	p.variables.values = in.values
	if p.source.isEncrypted(in.values["COMPOSE_PROFILES"]) {
		return errors.New(".env is encrypted, and " + howToFix("COMPOSE_PROFILES"))
	}
	if err := p.load(ctx, files, Options{Name: module.Name}); err != nil {
		return err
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
	c.root, c.updatePolicy = s.root, module.Compose.Update
	c.collectDeclaredRoutes()
	c.applyStoredRoutes(module.Compose)
	prepare(c)
	c.checkRoutedServicesExist(module.Compose)
	s.result.AwaitsProtection = c.reportGuards()
	for _, service := range c.services {
		if ctx.Err() == nil && c.budget.err == nil {
			c.convertServiceToContainers(ctx, service)
			s.result.Services = append(s.result.Services, c.serviceResourceID(service.Name))
		}
	}
	s.result.VolumesFrom = c.listVolumesFrom()
	s.result.Built.Guards = c.routedGuards()
	if text, _ := json.Marshal(s.result.Built.Guards); c.size+len(text) > schema.MaxModuleBytes && s.result.Built.Guards != nil { // they can always be encoded
		c.addError("services", "with the labels that restrict access, the module exceeds %d KiB; split the project", schema.MaxModuleBytes>>10)
	}
	c.movePrimaryFirst(c.choosePrimary())
	c.replacePlaceholders()
	if len(c.failures)+len(s.errs) == 0 {
		s.result.Module = c.mergeAndValidate(module)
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
		"update": "x-mesh-update",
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
